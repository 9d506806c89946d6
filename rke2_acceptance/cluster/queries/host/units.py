"""Queries of systemd units.

They use `systemctl show`, which exits 0 for any state, because `is-active` can be misleading.
"""

import re
from dataclasses import dataclass, replace
from datetime import UTC, datetime

from rke2_acceptance.cluster.inventory.cluster import Cluster, Node, Role
from rke2_acceptance.cluster.queries.findings import Diagnose
from rke2_acceptance.cluster.queries.query import Observer, Query, or_unknown, query
from rke2_acceptance.cluster.queries.requests import HostCommand, Result
from rke2_acceptance.cluster.queries.results import (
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
    """The state of a unit as systemd reports it. Properties that were not queried are None."""

    name: str
    load: str
    active: str
    sub: str
    file_state: str  # This is empty if there is no unit file.
    result: str | None = None  # The result of the last run.
    restarts: int | None = None  # The number of automatic restarts.
    started: str | None = None  # The start time on the host's clock, or empty if it never ran.

    @property
    def enabled(self) -> bool:
        """Return whether the unit is enabled, either permanently or until the next reboot."""
        return self.file_state in {"enabled", "enabled-runtime"}


def build_systemctl_show(cluster: Cluster, host: str, properties: str, *units: str) -> HostCommand:
    """Return the request that reads the given properties of one or more units."""
    command = f"systemctl show -p {properties} {' '.join(units)}"
    return HostCommand(host, command, cluster.limits.command)


def build_server_unit_request(cluster: Cluster, host: str) -> HostCommand:
    """Return the request that reads the state of `rke2-server.service`."""
    return build_systemctl_show(cluster, host, _REQUIRED_PROPERTIES, "rke2-server.service")


def parse_unit_properties(block: str) -> dict[str, str]:
    """Parse the `Key=Value` lines that `systemctl show` prints for one unit."""
    rows = [line.partition("=") for line in block.strip("\n").split("\n")]
    if not all(separator and key.isidentifier() for key, separator, _ in rows):
        raise ParseError("a line is not Key=Value")
    return {key: value for key, _, value in require_unique(rows, "a property", lambda row: row[0])}


def parse_unit(text: str, name: str) -> Unit:
    """Parse the output of `systemctl show`, which must describe only the named unit."""
    values, required = parse_unit_properties(text), _REQUIRED_PROPERTIES.split(",")
    if missing := required - values.keys():
        raise ParseError(f"{', '.join(sorted(missing))} missing")
    unit_id, load, active, sub, file_state = (values[key] for key in required)
    if unit_id != name:
        raise ParseError(f"the output describes a unit other than {name}")
    if not (load and active and sub):
        raise ParseError("a state is empty")
    if not re.fullmatch("[0-9]{0,10}", count := values.get("NRestarts", "")):
        raise ParseError("NRestarts is not a number")
    restarts, started = int(count) if count else None, values.get("ExecMainStartTimestamp")
    return Unit(name, load, active, sub, file_state, values.get("Result"), restarts, started)


def parse_start_time(text: str) -> datetime:
    """Parse a timestamp of systemd, such as `Tue 2026-08-04 21:03:11 UTC`."""
    try:
        return datetime.strptime(text[4:], "%Y-%m-%d %H:%M:%S UTC").replace(tzinfo=UTC)
    except ValueError:
        raise ParseError("not a time in UTC") from None


def _parse_invocation_id(text: str) -> str:
    """Parse the output of `systemctl show -p InvocationID`."""
    if (invocation_id := parse_unit_properties(text).get("InvocationID")) is None:
        raise ParseError("InvocationID is missing")
    return invocation_id[:32]


def read_unit(result: Result) -> Unit:
    """Return the unit's state from the result of `build_systemctl_show`."""
    output = require_success(result)
    name = output.request.command.rsplit(" ", 1)[-1]
    return parse_stdout(output, lambda text: parse_unit(text, name))


def get_rke2_unit_name(node: Node) -> str:
    """Return the name of the node's RKE2 unit, server or agent. Both run a kubelet."""
    return f"rke2-{'server' if node.role is Role.CONTROL_PLANE else 'agent'}.service"


def format_unit_hint(host: str, unit: str) -> Diagnose:
    """Return a hint with the commands that show a unit's status and recent log."""
    name = unit.removesuffix(".service")
    return Diagnose(f"on {host}: systemctl status {name}; sudo journalctl -u {name} -n 50")


class Units(Observer):
    """Queries of the systemd units on the nodes."""

    @query
    def keepalived(self, node: Node) -> Query[Unit]:
        """Return the state of `keepalived.service` on the node."""
        return read_unit(
            (
                yield build_systemctl_show(
                    self.cluster, node.name, SERVICE_PROPERTIES, "keepalived.service"
                )
            )
        )

    @query
    def rke2(self, node: Node) -> Query[Unit]:
        """Return the state of `rke2-server.service` or `rke2-agent.service` on the node."""
        return read_unit(
            (
                yield build_systemctl_show(
                    self.cluster, node.name, SERVICE_PROPERTIES, get_rke2_unit_name(node)
                )
            )
        )

    @query
    def rke2_in_utc(self, node: Node) -> Query[Unit]:
        """Return the same as `rke2`, with a start time that `parse_start_time` can read."""
        return (yield from self.in_utc.subquery(node, get_rke2_unit_name(node)))

    @query
    def in_utc(self, node: Node, unit: str) -> Query[Unit]:
        """Return the state of a unit, with a start time that `parse_start_time` can read."""
        request = build_systemctl_show(self.cluster, node.name, SERVICE_PROPERTIES, unit)
        return read_unit((yield replace(request, command=f"TZ=UTC {request.command}")))

    @query
    def rke2_invocation_id(self, node: Node) -> Query[str]:
        """Return the ID that systemd gave to the latest start of RKE2. It is empty without one."""
        unit = get_rke2_unit_name(node)
        result = yield build_systemctl_show(self.cluster, node.name, "InvocationID", unit)
        return parse_stdout(require_success(result), _parse_invocation_id)

    @query
    def broken_units(self, node: Node) -> Query[dict[str, str]]:
        """Return the substate of each unit that has failed or is waiting to be restarted."""
        command = "systemctl list-units --state=failed,auto-restart --plain --no-legend --full"
        lines = require_success((yield self.command_on(node.name, command))).text.splitlines()
        return {row[0]: row[3] for row in map(str.split, lines) if row}

    @query
    def rke2_by_node(self) -> Query[dict[str, Unit | Unknown]]:
        """Return the state of the RKE2 unit by node name, or `Unknown` where the query failed."""
        return dict(
            (yield {node.name: or_unknown(self.rke2.subquery(node)) for node in self.cluster.nodes})
        )
