"""Reads the admin kubeconfig that the inventory names on the admin host, into memory only."""

import re
from dataclasses import dataclass
from typing import Final

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries.findings import Diagnose, Fix
from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.cluster.transport.errors import TransportError, to_printable_line
from rke2_acceptance.cluster.transport.kube.kubeconfig import AdminCertificate
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.requests import CommandResult

KUBECONFIG_INVENTORY_KEY: Final = "kubeconfig"
"""The key under the inventory's `operations:` that gives the kubeconfig's path."""

_REQUIRED_MODE: Final = "600"
PRIVATE_MODES: Final = frozenset({_REQUIRED_MODE, "400"})
_STAT_LINE_PATTERN = re.compile(rb"(?P<mode>[0-7]{1,4}) (?P<owner>\S+) (?P<kind>[a-z ]+)\n")
_RECOPY_HINT: Final = Fix("copy the kubeconfig from cp01 again (runbook 0 item 9)")
_GENERAL_RECOPY_HINT: Final = Fix(
    "copy the kubeconfig from a server again, or remove operations.kubeconfig from the inventory"
)


@dataclass(frozen=True, slots=True)
class Kubeconfig:
    """A kubeconfig file: its `host:path`, octal mode, owner and current credentials."""

    where: str
    mode: str
    owner: str
    admin: AdminCertificate

    @classmethod
    def from_result(cls, result: CommandResult, cluster: Cluster | None = None) -> Kubeconfig:
        """Parse the result of `build_kubeconfig_request`, or raise `TransportError`.

        The error never quotes the file's content, and its hint suits `cluster`.
        """
        is_general = cluster is not None and not cluster.has(Part.RUNBOOK_SITE)
        hint = _GENERAL_RECOPY_HINT if is_general else _RECOPY_HINT
        host, path = result.request.host, result.request.command.rpartition(" ")[2]
        where = f"{host}:{path}"
        if result.rc != 0:
            detail = f"exit status {result.rc}: {to_printable_line(result.stderr_text)}"
            raise TransportError(f"{where} cannot be read", detail, hint=hint)
        stat_line = _STAT_LINE_PATTERN.match(result.stdout)
        if stat_line is None or result.cut:
            raise TransportError(
                f"the mode of {where} is unknown", hint=Diagnose(f"on {host}: stat -L {path}")
            )
        if stat_line["kind"] not in (b"regular file", b"regular empty file"):
            raise TransportError(
                f"{where} is not a file but a {to_printable_line(stat_line['kind'])}",
                hint=hint,
            )
        admin = AdminCertificate.from_kubeconfig(result.stdout[stat_line.end() :], where, hint)
        return cls(
            where, stat_line["mode"].decode(), stat_line["owner"].decode(errors="replace"), admin
        )

    def require_usable(self, server: str | None) -> None:
        """Raise `TransportError` unless the kubeconfig is safe to use.

        It must be private, point to `server` if that is given, and have a valid certificate.
        """
        if self.mode not in PRIVATE_MODES:
            host, _, path = self.where.partition(":")
            observed = f"{self.where} has mode {self.mode}"
            hint = Fix(f"on {host}: chmod {_REQUIRED_MODE} {path}")
            risk = "if others could read it for long, replace the credentials"
            raise TransportError(observed, risk, expected=f"expected {_REQUIRED_MODE}", hint=hint)
        if server and self.admin.server != server:
            observed = f"{self.where} points to {to_printable_line(self.admin.server)}"
            hint = Fix("correct `server:` in that file (runbook 0 item 9)")
            raise TransportError(observed, expected=f"expected the VIP, {server}", hint=hint)
        self.admin.require_valid_now()


def get_api_server_url(cluster: Cluster) -> str:
    """Return the URL of the cluster's API endpoint."""
    return f"https://{cluster.api_endpoint}"


def build_kubeconfig_request(cluster: Cluster) -> HostCommand | None:
    """Return the command that prints the kubeconfig's mode, owner, type and content.

    Return None if the inventory does not give its path.
    """
    path = cluster.operations.get(KUBECONFIG_INVENTORY_KEY)
    if path is None:
        return None
    command = f"stat -L -c '%a %U %F' {path} && cat {path}"
    return HostCommand(cluster.admin_host, command, cluster.limits.command, secret=True)
