"""Adapts commands to a host's installation of RKE2 and to its login.

Commands are written with RKE2's default paths and with `sudo -n`. This module is the only place
that changes them, both for sending and for `--plan`.

If the inventory states a node's paths, `adapt_request` applies them. Otherwise the runbook uses the
defaults, while health and rolls use a `PathLookupClient`: a command that needs a path starts
with a few shell statements that look it up, in the same round trip.
"""

from __future__ import annotations

import re
from dataclasses import replace
from typing import TYPE_CHECKING, Final, TypeVar, cast

from rke2_acceptance.inventory.access import Rke2Paths
from rke2_acceptance.queries.commands import RKE2, RKE2_CONFIG
from rke2_acceptance.queries.host.units import get_rke2_unit_name
from rke2_acceptance.queries.requests import WORKSTATION, HostCommand

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.queries.prefetch import BatchClient
    from rke2_acceptance.queries.requests import Client, Request, Result

RequestT = TypeVar("RequestT", bound="Request")

_DEFAULTS: Final = Rke2Paths()
DATA_DIR: Final = _DEFAULTS.data_dir
"""The default data directory, which this module replaces with the node's own."""
_FILES_IN_PREFIX: Final = (
    "bin/rke2",
    "bin/rke2-killall.sh",
    "lib/systemd/system/rke2-server.env",
    "lib/systemd/system/rke2-agent.env",
)
_QUOTED: Final = r"""'[^']*'|"(?:\\.|[^"\\])*"|\\."""
_END_OF_NAME: Final = r"(?![\w-]|\.\w)"
# Without `-n`, the word is a command only where one can start. Elsewhere it may be a group's name.
_SUDO: Final = re.compile(
    r"(?:(?<![\w/.-])sudo -n |(?:^|(?<=[`(;&|])|(?<=[:;&|{] ))sudo )(?:-u (?P<user>\S+) )?(?![ -])"
)
# These subcommands do not find the data directory in config.yaml or in the unit's environment.
_NEEDS_DATA_DIR: Final = re.compile(
    r"\brke2 (?:certificate|secrets-encrypt|etcd-snapshot) [a-z][a-z-]*+(?![^;|&\n]*--data-dir)"
)
_KILLALL_COMMAND: Final = re.compile(
    r"""(^|\bsudo (?:-n )?|-- |[;&|] |-c ['"])((?:/[\w./@+-]*/)?rke2-killall\.sh)"""
)


def adapt_request(cluster: Cluster, request: RequestT) -> RequestT:
    """Return the request as its host receives it. Only a `HostCommand` ever changes."""
    if not isinstance(request, HostCommand) or request.is_literal:
        return request
    command = adapt_command(cluster, request.host, request.command)
    if command == request.command:
        return request
    return replace(request, command=command, is_literal=True)


def adapt_command(cluster: Cluster, host: str, command: str) -> str:
    """Return the command with the host's own paths, and without sudo if the login is root's.

    A host that the cluster does not have is a placeholder of `--plan`, and is treated like the
    first API server.
    """
    if cluster.bastion and host == cluster.bastion.name:
        return command if cluster.bastion.login.sudo else remove_sudo(command)
    if host == WORKSTATION or any(
        machine and machine.name == host for machine in (cluster.gateway, *cluster.proxmox)
    ):
        return command
    node = next((node for node in cluster.nodes if node.name == host), None)
    node = node or next(iter(cluster.api_servers), None)
    if node is None:
        return command
    if node.paths and node.paths != _DEFAULTS:
        command = _replace_paths(command, node.paths)
    return command if node.login.sudo else remove_sudo(command)


def remove_sudo(command: str) -> str:
    """Return the command for root on a host that may not have the sudo program."""
    return _SUDO.sub(lambda sudo: f"runuser -u {sudo['user']} -- " if sudo["user"] else "", command)


def _replace_paths(command: str, paths: Rke2Paths) -> str:
    """Return the command with these paths in place of the default ones."""
    replacements = {
        f"{_DEFAULTS.prefix}/{name}": f"{paths.prefix.rstrip('/')}/{name}"
        for name in _FILES_IN_PREFIX
    }
    replacements |= {_DEFAULTS.data_dir: paths.data_dir, _DEFAULTS.kubeconfig: paths.kubeconfig}
    # A path that the node itself reported is already right, even if it starts like a default one.
    if paths.data_dir.startswith(f"{_DEFAULTS.data_dir}/"):
        replacements[paths.data_dir] = paths.data_dir
    longest_first = "|".join(map(re.escape, sorted(replacements, key=len, reverse=True)))
    command = re.sub(
        rf"(?<![\w/.])(?:{longest_first}){_END_OF_NAME}",
        lambda path: replacements[path[0]],
        command,
    )
    if paths.data_dir == _DEFAULTS.data_dir:
        return command
    command = _NEEDS_DATA_DIR.sub(lambda call: f"{call[0]} --data-dir {paths.data_dir}", command)
    return _KILLALL_COMMAND.sub(
        lambda call: f"{call[1]}env RKE2_DATA_DIR={paths.data_dir} {call[2]}", command
    )


def build_unit_dump_command(node: Node) -> str:
    """Return a command that prints RKE2's environment files, and then its unit.

    The output contains secrets, so it must be filtered on the node.
    """
    return _build_dump_command(node, "")


def build_config_dump_command(node: Node) -> str:
    """Return the same with the configuration files, in the order of their precedence."""
    config = f"{RKE2_CONFIG}/config.yaml"
    return _build_dump_command(node, f" {config} {config}.d/*.y*ml")


def _build_dump_command(node: Node, more_files: str) -> str:
    """Return a command that prints RKE2's environment files, these files, and its unit."""
    unit = get_rke2_unit_name(node).removesuffix(".service")
    files = (
        f"/etc/default/{unit} /etc/sysconfig/{unit} /usr/local/lib/systemd/system/{unit}.env "
        f"/opt/rke2/lib/systemd/system/{unit}.env{more_files}"
    )
    return f"{{ sudo -n sh -c 'grep -hs . {files}'; systemctl cat {unit} 2>/dev/null; }}"


def lookup_path(node: Node, keys: str) -> str:
    """Return a shell expression for the path that a setting has on the node, or for nothing."""
    extract = rf"s,^[^#]*({keys})[^/#a-z]*(/[[:alnum:]_./@+-]*).*,\2,p"
    return f"$({build_config_dump_command(node)} | sed -nE '{extract}' | tail -n 1)"


def add_path_lookups(cluster: Cluster, request: RequestT) -> RequestT:
    """Return the request with lookups in place of the default paths, if the node's are not known.

    A path inside quotes stays as it is, because the shell would not expand a variable there.
    """
    if not isinstance(request, HostCommand) or request.is_literal:
        return request
    node = next((node for node in cluster.nodes if node.name == request.host), None)
    if node is None or node.paths:
        return request
    lookups = ""
    command = _replace_unquoted(request.command, f"{RKE2} ", f'"${{rke2:-{RKE2}}}" ')
    if command != request.command:
        extract = r"s,^ExecStart=(/[^ ]*/rke2) .*,\1,p"
        unit = f"systemctl cat {get_rke2_unit_name(node)} 2>/dev/null"
        lookups = f"rke2=$({unit} | sed -nE '{extract}' | tail -n 1); "
        # RKE2's subcommands do not read config.yaml.
        command += "" if command.endswith("--version") else f" --data-dir {DATA_DIR}"
    with_variable = _replace_unquoted(command, DATA_DIR, f'"${{data:-{DATA_DIR}}}"')
    if with_variable != command:
        lookups += f"data={lookup_path(node, 'data-dir|RKE2_DATA_DIR')}; "
    return replace(request, command=lookups + with_variable) if lookups else request


def _replace_unquoted(command: str, old: str, new: str) -> str:
    """Return the command with `new` in place of each `old` that is outside the shell's quotes."""
    if old not in command:
        return command
    pattern = f"{_QUOTED}|{re.escape(old)}"
    return re.sub(pattern, lambda match: new if match[0] == old else match[0], command)


class PathLookupClient:
    """A `BatchClient` that applies `add_path_lookups` to every request before passing it on."""

    def __init__(self, cluster: Cluster, client: Client) -> None:
        self._cluster = cluster
        self._client = cast("BatchClient", client)

    def send(self, requests: Sequence[Request]) -> Mapping[Request, Result]:
        """Send the requests, and allow cached results."""
        return self._send_adapted(self._client.send, requests)

    def refresh(self, requests: Sequence[Request]) -> Mapping[Request, Result]:
        """Send the requests, and bypass the cache."""
        return self._send_adapted(self._client.refresh, requests)

    def prefetch(self, requests: Sequence[Request]) -> None:
        """Send the requests that are not cached."""
        self._client.prefetch(list(map(self._adapt, requests)))

    def get_cached(self, request: Request) -> Result | None:
        """Return the cached result of the request."""
        return self._client.get_cached(self._adapt(request))

    def discard(self, requests: Sequence[Request]) -> None:
        """Discard the cached results of the requests."""
        self._client.discard(list(map(self._adapt, requests)))

    def send_uncached(self, request: Request) -> Result:
        """Send a request without keeping its result."""
        return self._client.send_uncached(self._adapt(request))

    def _adapt(self, request: Request) -> Request:
        """Return the request as it is sent."""
        return add_path_lookups(self._cluster, request)

    def _send_adapted(
        self,
        send: Callable[[Sequence[Request]], Mapping[Request, Result]],
        requests: Sequence[Request],
    ) -> Mapping[Request, Result]:
        """Adapt and send the requests, and key the results by the original requests."""
        adapted = {request: self._adapt(request) for request in requests}
        results = send(list(adapted.values()))
        return {request: results[sent] for request, sent in adapted.items()}
