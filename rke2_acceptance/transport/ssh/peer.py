"""The SSH server at the other end of a connection."""

from __future__ import annotations

from dataclasses import dataclass

from rke2_acceptance.queries.findings import Diagnose, Finding


@dataclass(frozen=True, slots=True)
class Peer:
    """An SSH server's inventory name, address and port, and the user to log in as."""

    name: str
    address: str
    port: int
    user: str

    def __str__(self) -> str:
        return f"{self.name} ({self.address} port {self.port})"

    def build_no_response_finding(self, observed: str, *details: str) -> Finding:
        """Return a finding whose cause is that this host is unreachable.

        All requests to the host share that cause, so it is reported once.
        """
        hint = Diagnose(f"is {self.name} up? Check its VM's console")
        cause = f"{self.name} is unreachable"
        return Finding(
            observed, where=self.name, hint=hint, cause=cause, details=filter(None, details)
        )

    def build_connect_finding(self, reason: str, *details: str) -> Finding:
        """Return the finding for a failed attempt to connect to this host."""
        port = "" if self.port == 22 else f" port {self.port}"
        return self.build_no_response_finding(
            f"{self.name} is unreachable over SSH ({self.address}{port}, {reason})", *details
        )

    @property
    def known_hosts_name(self) -> str:
        """Return the name in known_hosts, which is `[address]:port` unless the port is 22."""
        return self.address if self.port == 22 else f"[{self.address}]:{self.port}"
