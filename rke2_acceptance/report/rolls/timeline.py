"""The data for a roll's section of a report: lanes for the nodes and the API, and who did what."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import timedelta
from itertools import pairwise
from typing import TYPE_CHECKING, Any, Final

from rke2_acceptance.applylog.canonical_json import parse_timestamp
from rke2_acceptance.applylog.describe import format_duration, format_value
from rke2_acceptance.applylog.record import dict_or_empty
from rke2_acceptance.applylog.state.rolls import CONNECTIONS
from rke2_acceptance.report.rolls.axis import Bar, TimeAxis
from rke2_acceptance.rolls.events import EventType
from rke2_acceptance.rolls.state import STATUS_AFTER_EVENT

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence
    from datetime import datetime

    from rke2_acceptance.applylog.state.rolls import ApiPeriod, LoggedRoll
    from rke2_acceptance.rolls.events import RollEvent
    from rke2_acceptance.rolls.state import Roll

_CONNECTION_NAMES: Final = {"new": "new connections", "reused": "existing connection"}
_ACTIONS: Final = {
    EventType.OPENED: "opened the roll",
    EventType.BEFORE_PASSED: "resumed the roll",
    EventType.BEFORE_FAILED: "found that the roll may not continue",
    EventType.RESERVED: "reserved {}",
    EventType.NODE_PASSED: "found that {} passed",
    EventType.NODE_FAILED: "found that {} FAILED",
    EventType.VIOLATION: "found that a rule was BROKEN",
    EventType.COMPLETED: "completed the roll",
    EventType.ABANDONED: "abandoned the roll",
}


@dataclass(frozen=True, slots=True)
class Lane:
    """One row of the timeline.

    Attributes:
        bars: What is drawn, each with the state that it stands for.
        state: For a node, its latest status.
        summary: The same information in words.
        versions: For a node, its version before and after.
    """

    name: str
    bars: list[tuple[str, Bar]]
    summary: str
    state: str = ""
    versions: str = ""


class RollTimeline:
    """Places the events of a roll and the samples of the API on one axis."""

    def __init__(self, logged: LoggedRoll, roll: Roll) -> None:
        self._logged, self._roll = logged, roll
        periods = [period for periods in logged.periods.values() for period in periods]
        self.axis = TimeAxis(
            [
                *(event.at for event in roll.events),
                *(at for period in periods for at in (period.start, period.end)),
            ]
        )
        self._node_events: dict[str | None, list[RollEvent]] = {}
        for event in roll.events:
            if event.type in STATUS_AFTER_EVENT:
                self._node_events.setdefault(event.node, []).append(event)

    def list_api_lanes(self) -> list[Lane]:
        """Return a lane for each kind of connection, whether it was observed or not."""
        return [self._build_api_lane(connection) for connection in CONNECTIONS]

    def _build_api_lane(self, connection: str) -> Lane:
        """Return the lane of one kind of connection."""
        periods = self._logged.periods.get(connection, [])
        observed, outages = _merge_periods(periods), self._list_outages(connection)
        edges = [self.axis.start, *(at for period in observed for at in period), self.axis.end]
        blind = [gap for gap in zip(edges[::2], edges[1::2], strict=True) if gap[0] < gap[1]]
        bars = [
            (state, self.axis.place(*span))
            for state, spans in (("up", observed), ("unobserved", blind), ("down", outages))
            for span in spans
        ]
        name = f"API, {_CONNECTION_NAMES[connection]}"
        if not observed:
            return Lane(name, [("unobserved", Bar(0, 100))], "not observed")
        summary = f"no outage in the {format_span(_sum_spans(observed))} observed"
        if outages:
            longest = format_span(max(end - start for start, end in outages))
            total = format_span(_sum_spans(outages))
            several = f"{len(outages)} outages, longest {longest}, {total} in total"
            summary = several if outages[1:] else f"1 outage of {longest}"
        summary += f"; not observed for {format_span(_sum_spans(blind))}" if blind else ""
        return Lane(name, list(dict.fromkeys(bars)), summary)

    def _list_outages(self, connection: str) -> list[tuple[datetime, datetime]]:
        """Return the periods in which any run found the API unavailable on that connection."""
        periods = self._logged.periods.get(connection, [])
        return _merge_periods(period for period in periods if not period.is_up)

    def list_outages(self) -> list[tuple[datetime, str, str]]:
        """Return the start, the length and the kind of connection of each outage, in order."""
        return sorted(
            (start, format_span(end - start), _CONNECTION_NAMES[connection])
            for connection in CONNECTIONS
            for start, end in self._list_outages(connection)
        )

    def list_node_lanes(self) -> list[Lane]:
        """Return a lane for each node, in the roll's order."""
        return [self._build_node_lane(name) for name in self._roll.nodes]

    def _build_node_lane(self, name: str) -> Lane:
        """Return the lane of one node."""
        events, progress = self._node_events.get(name, []), self._roll.nodes[name]
        times = pairwise([*(event.at for event in events), self.axis.end])
        bars = [
            (STATUS_AFTER_EVENT[event.type].value, self.axis.place(*span))
            for event, span in zip(events, times, strict=True)
        ]
        summary = ""
        passes = [event for event in events if event.type is EventType.NODE_PASSED]
        if progress.reservation and passes and passes[0].at >= progress.reservation.at:
            summary = f"in {format_span(passes[0].at - progress.reservation.at)}"
        # The thin line of a passed node is drawn first, so that it hides no short failure.
        bars.sort(key=lambda bar: ("passed", "reserved", "failed").index(bar[0]))
        return Lane(name, bars, summary, progress.status.value, self._format_versions(name, passes))

    def _format_versions(self, name: str, passes: Sequence[RollEvent]) -> str:
        """Return the node's version when the roll was opened, and the one that it passed with."""
        first, last = self._roll.events[0], self._roll.events[-1]
        before = dict_or_empty(_get_facts(first).get("versions")).get(name)
        after = _get_facts(passes[-1]).get("version") if passes else None
        if last.type is EventType.COMPLETED:
            after = dict_or_empty(_get_facts(last).get("versions")).get(name, after)
        old = format_value(before or "unknown")
        if not after:
            return old if before else ""
        return f"{old}, unchanged" if before == after else f"{old} → {format_value(after)}"

    def list_actions(self) -> list[tuple[datetime, str, str, str]]:
        """Return the time, the operator, the description and the run of each action, in order."""
        actions = [
            (event.at, event.operator, _describe_event(event), event.run)
            for event in self._roll.events
        ]
        for line in self._logged.authorizations:
            name, scope, until = (
                format_value(line.fields.get(key)) for key in ("name", "scope", "until")
            )
            actions.append(
                (parse_timestamp(line.at), name, f"authorized {scope} until {until}", line.run)
            )
        return sorted(actions, key=lambda action: action[0])

    def list_violations(self) -> list[RollEvent]:
        """Return the events in which a rule of the roll was found to be broken."""
        return [event for event in self._roll.events if event.type is EventType.VIOLATION]


def format_span(span: timedelta) -> str:
    """Return a duration such as `4.2 s`, `3 min 05 s` or `9 h 12 min`."""
    hours, minutes = divmod(int(span.total_seconds() // 60), 60)
    return f"{hours} h {minutes:02d} min" if hours else format_duration(span.total_seconds())


def _describe_event(event: RollEvent) -> str:
    """Return what the operator did, with the reason and the failures that were accepted."""
    text = _ACTIONS[event.type].format(event.node)
    if accepted := dict_or_empty(event.data.get("accepted")):
        text += f" and accepted {', '.join(accepted)}"
    reason = event.data.get("reason")
    return f"{text}: {format_value(reason)}" if reason else text


def _get_facts(event: RollEvent) -> dict[str, Any]:
    """Return the facts that the gates saved with the event."""
    return dict_or_empty(event.data.get("facts"))


def _merge_periods(periods: Iterable[ApiPeriod]) -> list[tuple[datetime, datetime]]:
    """Return the time that the periods cover, without overlaps and in order."""
    merged: list[tuple[datetime, datetime]] = []
    for start, end in sorted((period.start, period.end) for period in periods):
        if merged and start <= merged[-1][1]:
            merged[-1] = merged[-1][0], max(end, merged[-1][1])
        else:
            merged.append((start, end))
    return merged


def _sum_spans(spans: Iterable[tuple[datetime, datetime]]) -> timedelta:
    """Return the total length of the periods."""
    return sum((end - start for start, end in spans), timedelta())
