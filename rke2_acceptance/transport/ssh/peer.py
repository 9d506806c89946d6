"""Whom a connection is made to."""

from __future__ import annotations

from dataclasses import dataclass

from rke2_acceptance.queries.findings import Finding


@dataclass(frozen=True, slots=True)
class Peer:
    """An SSH server: inventory name, address as dialled, port, user to log in as."""

    name: str
    address: str
    port: int
    user: str

    def __str__(self) -> str:
        return f"{self.name} ({self.address} port {self.port})"

    def build_no_response_finding(self, observed: str, *details: str) -> Finding:
        """What was seen because it does not answer: one cause for all that is asked of it."""
        look, cause = f"is {self.name} up? Look at its VM's console", f"{self.name} does not answer"
        return Finding(
            observed, where=self.name, hint=look, cause=cause, details=filter(None, details)
        )

    def build_connect_finding(self, reason: str, *details: str) -> Finding:
        """No connection to it came about."""
        port = "" if self.port == 22 else f" port {self.port}"
        return self.build_no_response_finding(
            f"{self.name} does not answer on SSH ({self.address}{port}, {reason})", *details
        )

    @property
    def known_hosts_name(self) -> str:
        """The name under which known_hosts files list it: `[address]:port` unless port 22."""
        return self.address if self.port == 22 else f"[{self.address}]:{self.port}"
