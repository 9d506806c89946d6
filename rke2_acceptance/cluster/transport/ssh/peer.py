"""The SSH server at the other end of a connection, and the settings for logging in to it."""

from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.findings import Diagnose, Finding

_SSH_OPTIONS: Final = {
    "address": "HostName",
    "key": "IdentityFile",
    "known_hosts": "UserKnownHostsFile",
    "user": "User",
}


@dataclass(frozen=True, slots=True)
class KeySettings:
    """Where the keys for a login come from.

    Attributes:
        inventory_key: The key that the inventory names. If it is set, no other key is offered.
        identity_files: The `IdentityFile` settings of an alias, or None without an alias.
        are_defaults: Whether those are OpenSSH's default files, which need not exist.
        certificate_files: The `CertificateFile` settings.
        identities_only: Whether the agent's keys are offered only if a file selects them.
        agent_socket: The agent's socket, an empty string for no agent, or None for `SSH_AUTH_SOCK`.
    """

    inventory_key: Path | None = None
    identity_files: tuple[Path, ...] | None = None
    are_defaults: bool = False
    certificate_files: tuple[Path, ...] = ()
    identities_only: bool = False
    agent_socket: str | None = None


@dataclass(frozen=True, slots=True)
class Peer:
    """An SSH server and how to log in to it.

    Attributes:
        name: Its name in the inventory, or the alias or address of a jump host.
        address: The IP address or DNS name to connect to.
        port: The port to connect to.
        user: The user to log in as.
        keys: The keys to offer.
        known_hosts: The files that may have its host key. A new key belongs in the first.
        host_key_alias: The name under which those files list it, if that is not its address.
        proxy_command: The shell command that connects to it, with all tokens expanded.
        alias: The SSH alias from which these settings come, if any.
        section: The section of the inventory that has its key and known_hosts, if one has.
        is_vm: Whether it is known to be a virtual machine with a console.
        revoked_keys: The file that `RevokedHostKeys` names, if any.
    """

    name: str
    address: str
    port: int
    user: str
    keys: KeySettings = field(default_factory=KeySettings)
    known_hosts: tuple[Path, ...] = ()
    host_key_alias: str | None = None
    proxy_command: str | None = None
    alias: str | None = None
    section: str = ""
    is_vm: bool = False
    revoked_keys: Path | None = None

    def __str__(self) -> str:
        return f"{self.name} ({self.address} port {self.port})"

    def describe_setting(self, key: str) -> str:
        """Return where the operator changes a setting, such as `bastion.key in the inventory`."""
        if self.alias and not (key == "key" and self.keys.inventory_key):
            return f"{_SSH_OPTIONS[key]} for {self.alias} in your SSH configuration"
        if self.section:
            return f"{self.section}.{key} in the inventory"
        return f"`{key}` for {self.name} in the inventory"

    def build_no_response_finding(self, observed: str, *details: str) -> Finding:
        """Return a finding whose cause is that this host is unreachable.

        All requests to the host share that cause, so it is reported once.
        """
        check = "its VM's console" if self.is_vm else "its console, its sshd and the firewall"
        return Finding(
            observed,
            where=self.name,
            hint=Diagnose(f"is {self.name} up? Check {check}"),
            cause=f"{self.name} is unreachable",
            code=FindingCode.SSH_UNREACHABLE,
            details=filter(None, details),
            may_be_effect=True,
        )

    def build_connect_finding(
        self, reason: str, *details: str, has_stream: bool = False
    ) -> Finding:
        """Return the finding for a failed attempt to connect to this host."""
        port = "" if self.port == 22 else f" port {self.port}"
        finding = self.build_no_response_finding(
            f"{self.name} is unreachable over SSH ({self.address}{port}, {reason})", *details
        )
        if "connection refused" not in reason.lower():
            # A proxy command gives a stream whether or not the host accepts the connection.
            was_accepted = has_stream and not self.proxy_command
            return finding if was_accepted else finding.copy_with(shows=FindingCode.NO_CONNECTION)
        # A host that is down cannot refuse a connection.
        hint = f"check that sshd on {self.name} listens on port {self.port}, and the firewall"
        return finding.copy_with(hint=Diagnose(hint), shows=FindingCode.CONNECTION_REFUSED)

    @property
    def known_hosts_name(self) -> str:
        """Return the name in known_hosts, which is `[address]:port` unless the port is 22."""
        if self.host_key_alias:
            return self.host_key_alias
        return self.address if self.port == 22 else f"[{self.address}]:{self.port}"
