"""The administrator's kubeconfig on the bastion (runbook 0 item 9), in memory only."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rke2_acceptance.asking.requests import HostCommand
from rke2_acceptance.reach.errors import LinkError
from rke2_acceptance.reach.kube.kubeconfig import AdminCertificate
from rke2_acceptance.reach.text import printable

if TYPE_CHECKING:
    from rke2_acceptance.asking.requests import Output
    from rke2_acceptance.inventory.cluster import Cluster

NAME: Final = "kubeconfig"
"""How the inventory's `operations:` calls it."""

_MODE: Final = "600"
_HEAD = re.compile(rb"(?P<mode>[0-7]{1,4}) (?P<owner>\S+) (?P<kind>[a-z ]+)\n")
_NEXT: Final = "the kubeconfig: bring it over from cp01 again (runbook 0 item 9)"


@dataclass(frozen=True, slots=True)
class Kubeconfig:
    """What lies at `where` (`host:path`); its mode as `stat` prints it, its current context."""

    where: str
    mode: str
    owner: str
    admin: AdminCertificate

    @classmethod
    def parse(cls, output: Output) -> Kubeconfig:
        """Read the answer to `reading`; a `LinkError` tells nothing of its content."""
        host, path = output.request.host, output.request.command.rpartition(" ")[2]
        where = f"{host}:{path}"
        if output.rc != 0:
            said = f"rc {output.rc}: {printable(output.complaint)}"
            raise LinkError(f"{where} cannot be read", said, look=_NEXT)
        head = _HEAD.match(output.stdout)
        if head is None or output.cut:
            raise LinkError(f"the mode of {where} is unknown", look=f"on {host}: stat -L {path}")
        if head["kind"] not in (b"regular file", b"regular empty file"):
            raise LinkError(f"{where} is not a file but a {printable(head['kind'])}", look=_NEXT)
        admin = AdminCertificate.read(output.stdout[head.end() :], where, _NEXT)
        return cls(where, head["mode"].decode(), head["owner"].decode(errors="replace"), admin)

    def require_usable(self, server: str) -> None:
        """`LinkError` if others may read it, it does not lead to `server`, or it is out of date."""
        if self.mode != _MODE:
            host, _, path = self.where.partition(":")
            seen = f"{self.where} has mode {self.mode}"
            look = f"on {host}: chmod {_MODE} {path}"
            risk = "if others could read it for long, replace the credentials"
            raise LinkError(seen, risk, right=f"it must be {_MODE}", look=look)
        if self.admin.server != server:
            seen = f"{self.where} leads to {printable(self.admin.server)}"
            look = "repair `server:` in it (runbook 0 item 9)"
            raise LinkError(seen, right=f"it must lead to the VIP, {server}", look=look)
        self.admin.require_current()


def server(cluster: Cluster) -> str:
    """The URL of the API at the VIP, as the kubeconfig must have it."""
    return f"https://{cluster.network.vip}:{cluster.network.api_port}"


def reading(cluster: Cluster) -> HostCommand | None:
    """Asks for mode, owner, kind and content; None if the inventory does not say where it lies."""
    path = cluster.operations.get(NAME)
    if path is None:
        return None
    command = f"stat -L -c '%a %U %F' {path} && cat {path}"
    return HostCommand(cluster.bastion.name, command, cluster.limits.command, secret=True)
