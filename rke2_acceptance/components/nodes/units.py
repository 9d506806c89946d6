"""A unit runs, and stays up (B.2, C.3, D.1, D2.nodes)."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.queries.findings import (
    Finding,
    Findings,
    PermanentFinding,
    Wait,
    check_all,
    combine_findings,
)
from rke2_acceptance.queries.host.partial_results import list_unknown_reasons
from rke2_acceptance.queries.host.units import Unit, Units, format_unit_hint
from rke2_acceptance.queries.settling import WaitPolicy, check_consistently

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from rke2_acceptance.inventory.cluster import Node
    from rke2_acceptance.inventory.limits import Limits
    from rke2_acceptance.queries.query import BoundQueryMethod
    from rke2_acceptance.queries.results import Unknown


def check_unit_running(unit: Unit, host: str) -> Findings:
    """The unit is loaded, active and running: each word exactly."""
    if unit.load == "not-found":
        look = "see where the playbook failed"
        return (PermanentFinding(f"{unit.name} is not installed", where=host, hint=look),)
    if (unit.load, unit.active, unit.sub) == ("loaded", "active", "running"):
        return ()
    result = f", result {unit.result}" if unit.result not in {None, "", "success"} else ""
    seen = sanitize(f"{unit.name} is {unit.load}, {unit.active} ({unit.sub}){result}", 200)
    return (
        Finding(
            seen, where=host, expected="must be running", hint=format_unit_hint(host, unit.name)
        ),
    )


def check_all_units_running(units: Mapping[str, Unit | Unknown]) -> Findings:
    """The same for a unit of each host."""
    found = [
        why
        for host, e in units.items()
        if isinstance(e, Unit)
        for why in check_unit_running(e, host)
    ]
    return combine_findings(found, list_unknown_reasons(*units.values()))


def check_units_stay_up(
    initial_units: Mapping[str, Unit | Unknown],
    refresh_unit: Callable[[str], Unit],
    wait: Wait,
    limits: Limits,
) -> Findings:
    """Units that systemd has restarted are watched: one in a loop is active at most looks."""

    def look(host: str, before: int) -> Findings:
        unit = refresh_unit(host)
        if (unit.restarts or 0) <= before:
            return check_unit_running(unit, host)
        seen = f"systemd restarts {unit.name} again and again"
        rows = [f"NRestarts {before}, then {unit.restarts}"]
        return (Finding(seen, where=host, details=rows, hint=format_unit_hint(host, unit.name)),)

    counts = {host: unit.restarts for host, unit in initial_units.items() if isinstance(unit, Unit)}
    looks = [partial(look, host, count) for host, count in counts.items() if count]
    lag = WaitPolicy("", limits.ready_holds, limits.nodes_ready_poll)
    return (
        check_consistently(lambda: check_all(*looks), wait, lag, "the unit has stayed up")
        if looks
        else ()
    )


def check_unit_stays_up(
    unit_query: BoundQueryMethod[Units, [Node], Unit], node: Node, wait: Wait
) -> Findings:
    """The same of one node's."""
    limits = unit_query.observer.cluster.limits
    return check_units_stay_up(
        {node.name: unit_query(node)}, lambda _: unit_query.refresh(node), wait, limits
    )
