"""systemd units, by `systemctl show`: rc 0 whatever their state (facts: `is-active` lies)."""

from __future__ import annotations

import re
from dataclasses import dataclass

from rke2_acceptance.inventory.cluster import Cluster, Node, Role
from rke2_acceptance.queries.query import Observer, Query, or_unknown, query
from rke2_acceptance.queries.requests import HostCommand, Result
from rke2_acceptance.queries.results import (
    ParseError,
    Unknown,
    parse_stdout,
    require_success,
    require_unique,
)

SERVICE_PROPERTIES = (
    "Id,LoadState,ActiveState,SubState,Result,NRestarts,UnitFileState,ExecMainStartTimestamp"
)
_REQUIRED_PROPERTIES = "Id,LoadState,ActiveState,SubState,UnitFileState"


@dataclass(frozen=True, slots=True)
class Unit:
    """A unit's state in systemd's own words; None where it was not asked."""

    name: str
    load: str
    active: str
    sub: str
    file_state: str  # empty when there is no unit file
    result: str | None = None  # of the last run
    restarts: int | None = None  # the automatic ones so far
    started: str | None = None  # on the host's own clock; empty if never

    @property
    def enabled(self) -> bool:
        """Whether it starts at boot."""
        return self.file_state in {"enabled", "enabled-runtime"}


def build_systemctl_show(cluster: Cluster, host: str, properties: str, *units: str) -> HostCommand:
    """Ask the properties of one unit or several."""
    command = f"systemctl show -p {properties} {' '.join(units)}"
    return HostCommand(host, command, cluster.limits.command)


def build_server_unit_request(cluster: Cluster, host: str) -> HostCommand:
    """Ask the state of `rke2-server.service`."""
    return build_systemctl_show(cluster, host, _REQUIRED_PROPERTIES, "rke2-server.service")


def parse_unit_properties(block: str) -> dict[str, str]:
    """The `Key=Value` lines of one block of `systemctl show`."""
    rows = [line.partition("=") for line in block.strip("\n").split("\n")]
    if not all(separator and key.isidentifier() for key, separator, _ in rows):
        raise ParseError("a line is not Key=Value")
    return {key: value for key, _, value in require_unique(rows, "a property", lambda row: row[0])}


def parse_unit(text: str, name: str) -> Unit:
    """Exactly one block of `systemctl show`, about that unit."""
    values, needed = parse_unit_properties(text), _REQUIRED_PROPERTIES.split(",")
    if missing := needed - values.keys():
        raise ParseError(f"{', '.join(sorted(missing))} missing")
    id_, load, active, sub, file_state = (values[key] for key in needed)
    if id_ != name:
        raise ParseError(f"it speaks of another unit than {name}")
    if not (load and active and sub):
        raise ParseError("a state is empty")
    if not re.fullmatch("[0-9]{0,10}", count := values.get("NRestarts", "")):
        raise ParseError("NRestarts is not a number")
    restarts, started = int(count) if count else None, values.get("ExecMainStartTimestamp")
    return Unit(name, load, active, sub, file_state, values.get("Result"), restarts, started)


def read_unit(result: Result) -> Unit:
    """Read the answer to `build_systemctl_show`."""
    output = require_success(result)
    name = output.request.command.rsplit(" ", 1)[-1]
    return parse_stdout(output, lambda text: parse_unit(text, name))


def get_rke2_unit_name(node: Node) -> str:
    """RKE2's unit on a node: the server's or the agent's, each with a kubelet."""
    return f"rke2-{'server' if node.role is Role.CONTROL_PLANE else 'agent'}.service"


def format_unit_hint(host: str, unit: str) -> str:
    """Where a person finds out what is the matter with a unit."""
    name = unit.removesuffix(".service")
    return f"on {host}: systemctl status {name}; journalctl -u {name} -n 50"


class Units(Observer):
    """The units of a node."""

    @query
    def keepalived(self, node: Node) -> Query[Unit]:
        """State of `keepalived.service` on that node."""
        return read_unit(
            (
                yield build_systemctl_show(
                    self.cluster, node.name, SERVICE_PROPERTIES, "keepalived.service"
                )
            )
        )

    @query
    def rke2(self, node: Node) -> Query[Unit]:
        """State of `rke2-server.service` or `rke2-agent.service` on that node."""
        return read_unit(
            (
                yield build_systemctl_show(
                    self.cluster, node.name, SERVICE_PROPERTIES, get_rke2_unit_name(node)
                )
            )
        )

    @query
    def rke2_by_node(self) -> Query[dict[str, Unit | Unknown]]:
        """The same for every node of the inventory, by name; one that is silent hides no other."""
        return dict((yield {n.name: or_unknown(self.rke2.subquery(n)) for n in self.cluster.nodes}))
