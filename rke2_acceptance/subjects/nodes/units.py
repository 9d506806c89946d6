"""A unit runs, and stays up (B.2, C.3, D.1, D2.nodes)."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from rke2_acceptance.asking.findings import Finding, Findings, Lasting, Wait, all_of, decide
from rke2_acceptance.asking.host.replies import reasons
from rke2_acceptance.asking.host.units import Unit, Units, look_at
from rke2_acceptance.asking.waiting import Lag, stays
from rke2_acceptance.inventory.text import shown

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from rke2_acceptance.asking.answers import Unknown
    from rke2_acceptance.asking.question import BoundQuestion
    from rke2_acceptance.inventory.cluster import Node
    from rke2_acceptance.inventory.limits import Limits


def running(unit: Unit, host: str) -> Findings:
    """The unit is loaded, active and running: each word exactly."""
    if unit.load == "not-found":
        look = "see where the playbook failed"
        return (Lasting(f"{unit.name} is not installed", where=host, look=look),)
    if (unit.load, unit.active, unit.sub) == ("loaded", "active", "running"):
        return ()
    result = f", result {unit.result}" if unit.result not in {None, "", "success"} else ""
    seen = shown(f"{unit.name} is {unit.load}, {unit.active} ({unit.sub}){result}", 200)
    return (Finding(seen, where=host, right="must be running", look=look_at(host, unit.name)),)


def all_running(units: Mapping[str, Unit | Unknown]) -> Findings:
    """The same for a unit of each host."""
    found = [why for host, e in units.items() if isinstance(e, Unit) for why in running(e, host)]
    return decide(found, reasons(*units.values()))


def stay_up(
    first: Mapping[str, Unit | Unknown], again: Callable[[str], Unit], wait: Wait, limits: Limits
) -> Findings:
    """Units that systemd has restarted are watched: one in a loop is active at most looks."""

    def look(host: str, before: int) -> Findings:
        unit = again(host)
        if (unit.restarts or 0) <= before:
            return running(unit, host)
        seen = f"systemd restarts {unit.name} again and again"
        rows = [f"NRestarts {before}, then {unit.restarts}"]
        return (Finding(seen, where=host, rows=rows, look=look_at(host, unit.name)),)

    counts = {host: unit.restarts for host, unit in first.items() if isinstance(unit, Unit)}
    looks = [partial(look, host, count) for host, count in counts.items() if count]
    lag = Lag("", limits.ready_holds, limits.nodes_ready_poll)
    return stays(lambda: all_of(*looks), wait, lag, "the unit has stayed up") if looks else ()


def stays_up(units: BoundQuestion[Units, [Node], Unit], node: Node, wait: Wait) -> Findings:
    """The same of one node's."""
    limits = units.observer.cluster.limits
    return stay_up({node.name: units(node)}, lambda _: units.again(node), wait, limits)
