"""Describes the suite's own routes as a configuration for OpenSSH."""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from rke2_acceptance.cluster.transport.errors import TransportError
lazy from rke2_acceptance.cluster.transport.ssh.bastion import BastionTransport
lazy from rke2_acceptance.cluster.transport.ssh.connector import HostConnector
lazy from rke2_acceptance.cluster.transport.ssh.peer import Peer

# The path of a socket has at most 104 bytes, of which OpenSSH's own suffixes take about 60.
_MAX_SOCKET_DIRECTORY_LENGTH: Final = 38
_COMMON_OPTIONS: Final = (
    "StrictHostKeyChecking yes",
    "UpdateHostKeys no",
    # Neither a silent host nor a prompt for a login password may hold up the other hosts.
    "ConnectTimeout 30",
    "ServerAliveInterval 15",
    "PreferredAuthentications publickey",
)


def format_ssh_config(transport: BastionTransport, hosts: Iterable[str]) -> str:
    """Return a file for `ssh -F` with which these hosts are reached by their inventory names."""
    blocks: list[str] = []
    jump_names: dict[HostConnector, str] = {}

    def add_host(name: str, connector: HostConnector, *extra_options: str) -> None:
        options = [*_list_options(connector.peer), *extra_options]
        if parent := connector.parent:
            if parent not in jump_names:
                jump_names[parent] = f"jump_{len(jump_names) + 1}"
                add_host(jump_names[parent], parent, *_list_sharing_options())
            options.append(f"ProxyJump {jump_names[parent]}")
        elif connector.peer.proxy_command:
            options.append(f"ProxyCommand {connector.peer.proxy_command.replace('%', '%%')}")
        blocks.append("\n  ".join([f"Host {name}", *options]))

    for host in dict.fromkeys(hosts):
        # The suite cannot reach such a host either, and prints no command for it.
        with suppress(TransportError):
            add_host(host, transport.get_host(host).connector)
    blocks.append("\n  ".join(["Host *", *_COMMON_OPTIONS]))
    return "\n\n".join(blocks) + "\n"


def _list_options(peer: Peer) -> Iterator[str]:
    """Yield the options for the address, the host key and the credentials of one hop."""
    keys = peer.keys
    yield f"HostName {peer.address}"
    yield f"Port {peer.port}"
    yield f'User "{peer.user}"'
    if peer.known_hosts:
        yield f"UserKnownHostsFile {' '.join(map(_quote_path, peer.known_hosts))}"
    if peer.host_key_alias:
        yield f"HostKeyAlias {peer.host_key_alias}"
    if peer.revoked_keys:
        yield f"RevokedHostKeys {_quote_path(peer.revoked_keys)}"
    configured = () if keys.are_defaults else keys.identity_files or ()
    for path in filter(None, (keys.inventory_key, *configured)):
        yield f"IdentityFile {_quote_path(path)}"
    for path in keys.certificate_files:
        yield f"CertificateFile {_quote_path(path)}"
    if keys.identities_only or keys.inventory_key:
        yield "IdentitiesOnly yes"
    if keys.agent_socket is not None:
        yield f'IdentityAgent "{keys.agent_socket or "none"}"'


def _list_sharing_options() -> list[str]:
    """Return the options that share one connection to a jump host, which may limit new ones."""
    directory = Path.home() / ".ssh"
    if not directory.is_dir() or len(str(directory)) > _MAX_SOCKET_DIRECTORY_LENGTH:
        return []
    return ["ControlMaster auto", f'ControlPath "{directory}/rke2-%C"', "ControlPersist 60"]


def _quote_path(path: Path) -> str:
    """Return an absolute path as one argument in which OpenSSH expands nothing."""
    escaped = str(path.absolute()).replace("\\", "\\\\").replace('"', '\\"').replace("%", "%%")
    return f'"{escaped}"'
