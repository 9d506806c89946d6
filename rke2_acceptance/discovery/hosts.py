"""Asks a host, without sudo, which machine it is and which services it runs."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rke2_acceptance.health.detection.nodes import parse_path
from rke2_acceptance.queries.requests import HostCommand
from rke2_acceptance.queries.results import ParseError, parse_stdout, require_executed

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.requests import Result

_SEPARATOR: Final = "---"
_COMMAND: Final = f"; echo {_SEPARATOR}; ".join(
    (
        "cat /etc/machine-id",
        "ip -o addr show",
        (
            "systemctl show -p Id,LoadState,ActiveState,UnitFileState,ExecStart"
            " rke2-server rke2-agent keepalived; true"
        ),
    )
)


@dataclass(frozen=True, slots=True)
class HostFacts:
    """What a host says about itself.

    Attributes:
        addresses: The addresses of its interfaces. There are none if `ip` is not installed.
        units: The properties of the RKE2 and keepalived units, by their names.
    """

    machine_id: str
    addresses: frozenset[str]
    units: dict[str, dict[str, str]]

    def uses(self, unit: str) -> bool:
        """Return whether the unit runs or is meant to. A package may install it unused."""
        properties = self.units.get(unit, {})
        return (
            properties.get("ActiveState", "inactive") != "inactive"
            or properties.get("UnitFileState") == "enabled"
        )

    def has_installed(self, unit: str) -> bool:
        """Return whether systemd knows the unit."""
        return self.units.get(unit, {}).get("LoadState", "not-found") != "not-found"

    def read_prefix(self, unit: str) -> str | None:
        """Return the directory that contains the unit's `bin/rke2`, or None if it names none.

        Raises:
            ParseError: The directory is not safe to use in a command.
        """
        match = re.search(r"path=(.+?)/bin/rke2 ;", self.units.get(unit, {}).get("ExecStart", ""))
        return parse_path(match[1]) if match else None


def build_facts_request(cluster: Cluster, host: str) -> HostCommand:
    """Return the command whose result `read_host_facts` interprets."""
    return HostCommand(host, _COMMAND, cluster.limits.command)


def read_host_facts(result: Result) -> HostFacts:
    """Return the facts in the command's result, or raise `InconclusiveError`."""
    return parse_stdout(require_executed(result), parse_host_facts)


def parse_host_facts(text: str) -> HostFacts:
    """Parse the output of the command that `build_facts_request` returns."""
    sections = text.split(f"{_SEPARATOR}\n")
    if len(sections) != _COMMAND.count(_SEPARATOR) + 1:
        raise ParseError("expected a machine ID, addresses and units")
    machine_id, addresses, unit_properties = sections
    blocks = [
        dict(line.split("=", 1) for line in block.splitlines() if "=" in line)
        for block in unit_properties.split("\n\n")
    ]
    units = {block["Id"].removesuffix(".service"): block for block in blocks if "Id" in block}
    if not units:
        raise ParseError("systemctl described no unit")
    return HostFacts(
        machine_id.strip(), frozenset(re.findall(r" inet6? ([0-9a-f:.]+)", addresses)), units
    )
