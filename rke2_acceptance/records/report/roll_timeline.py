"""Lays out the timeline of a roll for its report."""

from bisect import bisect_right
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from itertools import accumulate, pairwise
from typing import Final, NamedTuple

from rke2_acceptance.common.messages.text import (
    format_duration,
)
from rke2_acceptance.procedures.rolls.events import EventType
from rke2_acceptance.procedures.rolls.state import STATUS_AFTER_EVENT
from rke2_acceptance.records.applylog.describe import format_value
from rke2_acceptance.records.applylog.record import dict_or_empty
from rke2_acceptance.records.applylog.state.rolls import CONNECTIONS
from rke2_acceptance.records.report.rolls import get_event_facts
lazy from rke2_acceptance.procedures.rolls.events import RollEvent
lazy from rke2_acceptance.procedures.rolls.state import Roll
lazy from rke2_acceptance.records.applylog.state.rolls import ApiPeriod, LoggedRoll

_MIN_PAUSE: Final = timedelta(minutes=45)
"""This is longer than one node may take by default."""
_PAUSE_SHARE, _MAX_SHARE_OF_PAUSES = 0.08, 0.4
_MIN_BAR_PERCENT: Final = 0.4
_TICK_PERCENTS: Final = (0, 33, 67, 100)

_CONNECTION_NAMES: Final = {"new": "new connections", "reused": "existing connection"}
_ACTIONS: Final = {
    EventType.OPENED: "opened the roll",
    EventType.BEFORE_PASSED: "resumed the roll",
    EventType.BEFORE_FAILED: "found that the roll may not continue",
    EventType.RESERVED: "reserved {}",
    EventType.NODE_PASSED: "found that {} passed",
    EventType.NODE_FAILED: "found that {} FAILED",
    EventType.NODES_SKIPPED: "skipped {}",
    EventType.NODES_ADDED: "added {}",
    EventType.VIOLATION: "found that a rule was BROKEN",
    EventType.COMPLETED: "completed the roll",
    EventType.ABANDONED: "abandoned the roll",
}


class Bar(NamedTuple):
    """A period on the axis, in percent of its width."""

    x: float
    width: float


class TimeAxis:
    """Maps times to positions.

    Attributes:
        pauses: The start and the end of each long period in which nothing happened.
    """

    def __init__(self, times: Iterable[datetime]) -> None:
        self._times = sorted(set(times))
        self.start, self.end = self._times[0], self._times[-1]
        gaps = list(pairwise(self._times))
        self.pauses = [(start, end) for start, end in gaps if end - start > _MIN_PAUSE]
        lengths = [(end - start).total_seconds() for start, end in gaps]
        limit = _MIN_PAUSE.total_seconds()
        self._active_seconds = sum(length for length in lengths if length <= limit)
        share = min(_PAUSE_SHARE, _MAX_SHARE_OF_PAUSES / max(1, len(self.pauses)))
        pause_length = max(1.0, self._active_seconds * share)
        offsets = [0.0, *accumulate(pause_length if gap > limit else gap for gap in lengths)]
        self._positions = [100 * offset / (offsets[-1] or 1) for offset in offsets]

    def place(self, start: datetime, end: datetime) -> Bar:
        """Return the bar between two of the axis's times. It is never too narrow to be seen."""
        left, right = (self._positions[bisect_right(self._times, at) - 1] for at in (start, end))
        width = max(right - left, _MIN_BAR_PERCENT)
        return Bar(round(min(left, 100 - width), 2), round(width, 2))

    def list_ticks(self) -> list[tuple[int, str, str]]:
        """Return each tick's position and time, and its date if that differs from the last one."""
        ticks, previous_date = [], ""
        time_format = "%H:%M:%S" if self._active_seconds < 600 else "%H:%M"
        for percent in _TICK_PERCENTS if self._times[1:] else (0,):
            at = self._find_time(percent)
            if not any(start < at < end for start, end in self.pauses):
                date = f"{at:%Y-%m-%d}"
                ticks.append((percent, f"{at:{time_format}}", date * (date != previous_date)))
                previous_date = date
        return ticks

    def _find_time(self, percent: float) -> datetime:
        """Return the time at a position."""
        index = bisect_right(self._positions, percent + 1e-9) - 1
        if index == len(self._times) - 1:
            return self.end
        (left, right), (start, end) = self._positions[index:][:2], self._times[index:][:2]
        return start + (end - start) * max(0, (percent - left) / (right - left))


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
        self._batch_sizes: dict[str | None, int] = {}
        reserved: set[str | None] = set()
        for event in roll.events:
            if event.type in STATUS_AFTER_EVENT:
                self._node_events.setdefault(event.node, []).append(event)
            if event.type is EventType.RESERVED:
                reserved.add(event.node)
                for name in reserved:
                    self._batch_sizes[name] = max(len(reserved), self._batch_sizes.get(name, 0))
            else:
                reserved.discard(event.node)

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
        summary = f"no outage in the {format_duration(_sum_spans(observed))} observed"
        if outages:
            longest = format_duration(max(end - start for start, end in outages))
            total = format_duration(_sum_spans(outages))
            several = f"{len(outages)} outages, longest {longest}, {total} in total"
            summary = several if outages[1:] else f"1 outage of {longest}"
        summary += f"; not observed for {format_duration(_sum_spans(blind))}" if blind else ""
        return Lane(name, list(dict.fromkeys(bars)), summary)

    def _list_outages(self, connection: str) -> list[tuple[datetime, datetime]]:
        """Return the periods in which any run found the API unavailable on that connection."""
        periods = self._logged.periods.get(connection, [])
        return _merge_periods(period for period in periods if not period.is_up)

    def list_outages(self) -> list[tuple[datetime, str, str]]:
        """Return the start, the length and the kind of connection of each outage, in order."""
        return sorted(
            (start, format_duration(end - start), _CONNECTION_NAMES[connection])
            for connection in CONNECTIONS
            for start, end in self._list_outages(connection)
        )

    def list_node_lanes(self) -> list[Lane]:
        """Return a lane for each node, in the roll's order, and then for each skipped one."""
        skipped = [
            Lane(name, [], reason, "skipped", self._format_versions(name, ()))
            for name, reason in self._roll.skipped.items()
        ]
        return [*map(self._build_node_lane, self._roll.nodes), *skipped]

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
            summary = f"in {format_duration(passes[0].at - progress.reservation.at)}"
        if (batch_size := self._batch_sizes.get(name, 1)) > 1:
            summary = ", ".join(filter(None, (summary, f"one of {batch_size} at once")))
        # The thin line of a passed node is drawn first, so that it hides no short failure.
        bars.sort(key=lambda bar: ("passed", "reserved", "failed").index(bar[0]))
        return Lane(name, bars, summary, progress.status.value, self._format_versions(name, passes))

    def _format_versions(self, name: str, passes: Sequence[RollEvent]) -> str:
        """Return the node's version when the roll was opened, and the one that it passed with."""
        first, last = self._roll.events[0], self._roll.events[-1]
        before = dict_or_empty(get_event_facts(first).get("versions")).get(name)
        after = get_event_facts(passes[-1]).get("version") if passes else None
        if last.type is EventType.COMPLETED:
            after = dict_or_empty(get_event_facts(last).get("versions")).get(name, after)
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
            actions.append((line.time, name, f"authorized {scope} until {until}", line.run))
        return sorted(actions, key=lambda action: action[0])

    def list_violations(self) -> list[RollEvent]:
        """Return the events in which a rule of the roll was found to be broken."""
        return [event for event in self._roll.events if event.type is EventType.VIOLATION]


def _describe_event(event: RollEvent) -> str:
    """Return what the operator did, with the reason and the failures that were accepted."""
    names = dict_or_empty(event.data.get("skipped") or event.data.get("versions"))
    text = _ACTIONS[event.type].format(event.node or ", ".join(names))
    if accepted := dict_or_empty(event.data.get("accepted")):
        text += f" and accepted {', '.join(accepted)}"
    reason = event.data.get("reason")
    return f"{text}: {format_value(reason)}" if reason else text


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
