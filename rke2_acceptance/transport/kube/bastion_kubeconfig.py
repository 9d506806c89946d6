"""The administrator's kubeconfig on the bastion (runbook 0 item 9), in memory only."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rke2_acceptance.queries.requests import HostCommand
from rke2_acceptance.transport.errors import TransportError
from rke2_acceptance.transport.kube.kubeconfig import AdminCertificate
from rke2_acceptance.transport.text import to_printable_line

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.requests import CommandResult

KUBECONFIG_INVENTORY_KEY: Final = "kubeconfig"
"""How the inventory's `operations:` calls it."""

_REQUIRED_MODE: Final = "600"
_STAT_LINE_PATTERN = re.compile(rb"(?P<mode>[0-7]{1,4}) (?P<owner>\S+) (?P<kind>[a-z ]+)\n")
_RECOPY_HINT: Final = "the kubeconfig: bring it over from cp01 again (runbook 0 item 9)"


@dataclass(frozen=True, slots=True)
class Kubeconfig:
    """What lies at `where` (`host:path`); its mode as `stat` prints it, its current context."""

    where: str
    mode: str
    owner: str
    admin: AdminCertificate

    @classmethod
    def from_result(cls, result: CommandResult) -> Kubeconfig:
        """Read the answer to `build_kubeconfig_request`; a `TransportError` tells nothing of its content."""
        host, path = result.request.host, result.request.command.rpartition(" ")[2]
        where = f"{host}:{path}"
        if result.rc != 0:
            said = f"rc {result.rc}: {to_printable_line(result.stderr_text)}"
            raise TransportError(f"{where} cannot be read", said, hint=_RECOPY_HINT)
        head = _STAT_LINE_PATTERN.match(result.stdout)
        if head is None or result.cut:
            raise TransportError(
                f"the mode of {where} is unknown", hint=f"on {host}: stat -L {path}"
            )
        if head["kind"] not in (b"regular file", b"regular empty file"):
            raise TransportError(
                f"{where} is not a file but a {to_printable_line(head['kind'])}", hint=_RECOPY_HINT
            )
        admin = AdminCertificate.from_kubeconfig(result.stdout[head.end() :], where, _RECOPY_HINT)
        return cls(where, head["mode"].decode(), head["owner"].decode(errors="replace"), admin)

    def require_usable(self, server: str) -> None:
        """`TransportError` if others may read it, it does not lead to `server`, or it is out of date."""
        if self.mode != _REQUIRED_MODE:
            host, _, path = self.where.partition(":")
            seen = f"{self.where} has mode {self.mode}"
            look = f"on {host}: chmod {_REQUIRED_MODE} {path}"
            risk = "if others could read it for long, replace the credentials"
            raise TransportError(seen, risk, expected=f"it must be {_REQUIRED_MODE}", hint=look)
        if self.admin.server != server:
            seen = f"{self.where} leads to {to_printable_line(self.admin.server)}"
            look = "repair `server:` in it (runbook 0 item 9)"
            raise TransportError(seen, expected=f"it must lead to the VIP, {server}", hint=look)
        self.admin.require_valid_now()


def get_api_server_url(cluster: Cluster) -> str:
    """The URL of the API at the VIP, as the kubeconfig must have it."""
    return f"https://{cluster.network.vip}:{cluster.network.api_port}"


def build_kubeconfig_request(cluster: Cluster) -> HostCommand | None:
    """Asks for mode, owner, kind and content; None if the inventory does not say where it lies."""
    path = cluster.operations.get(KUBECONFIG_INVENTORY_KEY)
    if path is None:
        return None
    command = f"stat -L -c '%a %U %F' {path} && cat {path}"
    return HostCommand(cluster.bastion.name, command, cluster.limits.command, secret=True)
