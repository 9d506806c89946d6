"""Describes a whole restore: its result, its downtime and its timeline."""

import math
import re
from datetime import datetime
from typing import Final

from rke2_acceptance.common.messages.text import format_duration
from rke2_acceptance.records.applylog.describe import format_utc
from rke2_acceptance.records.report.roll_timeline import Lane, TimeAxis
lazy from rke2_acceptance.records.applylog.state.restores import LoggedRestore, NodeProgress

CHECKS_REPORT: Final = "restore-checks.html"
"""The report of the latest step that belongs to no restore, such as a `before` that failed."""
_PAST_TENSE: Final = {
    "A restore would remove": "The restore removed",
    "A restore would revert": "The restore reverted",
    "A restore would bring back": "The restore brought back",
    "restore ends": "restore ended",
    "nothing has changed": "nothing had changed",
}


def get_report_name(restore: LoggedRestore) -> str:
    """Return the file name of a restore's report. The id may come from a host."""
    return f"restore-{re.sub(r'[^A-Za-z0-9-]', '_', restore.attempt.id)[:60]}.html"


def format_title(restore: LoggedRestore) -> str:
    """Return a title such as `Restore 261228-8658`."""
    attempt = restore.attempt
    if attempt.rollback_version:
        return f"Rollback {attempt.id} to {attempt.rollback_version}"
    return f"Restore {attempt.id}"


def format_result(restore: LoggedRestore) -> str:
    """Return a few words about how the restore has ended, or how far it has come."""
    match restore.state:
        case "open":
            return "open, and the reset has begun" if restore.has_reset else "open"
        case "restored":
            return "restored, with findings" if restore.problems else "restored"
        case "abandoned" if restore.has_reset:
            return "abandoned after a reset that restored nothing"
        case "abandoned":
            return "abandoned before the reset"
        case "replaced":
            return f"replaced by {restore.replaced_by}"
    return "no longer open, but its end is not in this log"


def describe_loss(restore: LoggedRestore) -> list[str]:
    """Return the loss that `before` has predicted, in the past tense once the reset has begun."""
    lines = restore.loss
    for prediction, fact in _PAST_TENSE.items() if restore.has_reset else ():
        lines = [line.replace(prediction, fact) for line in lines]
    return lines


def format_status_line(restore: LoggedRestore) -> str:
    """Return the line with which `status` mentions a restore that has ended."""
    when = format_utc(restore.ended_at or restore.last_seen)
    return f"{format_title(restore)} of {when}: {format_result(restore)}"


def compute_max_downtime(restore: LoggedRestore) -> int | None:
    """Return an upper bound of the API's downtime in seconds, or None if there is none.

    It lasts from the first server's stop until a step finds an API server ready. It leaves out
    other interruptions between two steps, and those of a VIP or a load balancer.
    """
    outage = restore.outage
    if outage.noticed_at:
        return _count_seconds(outage.ready_before, outage.ready_again)
    # A colleague may have stopped the servers after this log's last observation.
    is_fully_observed = restore.state in {"open", "abandoned"} and not restore.has_reset
    return 0 if outage.ready_before and is_fully_observed else None


def describe_downtime(restore: LoggedRestore) -> str:
    """Return what is known about the API's downtime, and why no more is known."""
    outage = restore.outage
    seconds = compute_max_downtime(restore)
    if not outage.noticed_at:
        if seconds is None:
            return "Unknown, because this log has too few observations of the API."
        return "None was observed, and no step has found a server stopped."
    if outage.ready_again:
        end = f"It was seen ready again at {format_utc(outage.ready_again)}"
    else:
        end = f"It had not been seen ready again by {format_utc(restore.last_seen)}"
    if outage.ready_before:
        length = "Unknown" if seconds is None else f"At most {_format_bound(seconds)}"
        return f"{length}. The API went down after {format_utc(outage.ready_before)}. {end}."
    if since_stop := _count_seconds(restore.stopped_at, outage.ready_again):
        end += f", at most {_format_bound(since_stop)} after the first server was stopped"
    return f"Unknown, because the API went down before this log first observed it. {end}."


def _count_seconds(start: datetime | None, end: datetime | None) -> int | None:
    """Return the seconds between two times, or None if one is missing or the clock went back."""
    return math.ceil((end - start).total_seconds()) if start and end and start <= end else None


def _format_bound(seconds: int) -> str:
    """Format an upper bound without rounding it down."""
    if seconds < 60:
        return f"{seconds} s"
    return format_duration(seconds if seconds < 3600 else math.ceil(seconds / 60) * 60)


class RestoreTimeline:
    """Places the API's outage and each node's milestones on one axis."""

    def __init__(self, restore: LoggedRestore) -> None:
        self._restore = restore
        outage = restore.outage
        times = [
            restore.first_seen,
            restore.last_seen,
            *filter(None, (outage.ready_before, outage.noticed_at, outage.ready_again)),
            *(at for node in restore.nodes.values() for at in node.milestones.values()),
        ]
        self.axis = TimeAxis(times)

    def build_api_lane(self) -> Lane:
        """Return the lane that shows when the API may have been down."""
        axis = self.axis
        outage = self._restore.outage
        seconds = compute_max_downtime(self._restore)
        if seconds == 0:
            return Lane("API", [("up", axis.place(axis.start, axis.end))], "no downtime observed")
        start = outage.ready_before or outage.noticed_at or axis.end
        bars = [("up" if outage.ready_before else "unobserved", axis.place(axis.start, start))]
        if outage.noticed_at:
            bars.append(("down", axis.place(start, outage.ready_again or axis.end)))
        if outage.ready_again:
            bars.append(("up", axis.place(outage.ready_again, axis.end)))
        summary = f"down for at most {_format_bound(seconds)}" if seconds else "downtime unknown"
        if outage.noticed_at and not outage.ready_again:
            summary = "not seen ready again"
        return Lane("API", bars, summary)

    def list_node_lanes(self) -> list[Lane]:
        """Return a lane for each node."""
        return list(map(self._build_node_lane, self._restore.nodes.values()))

    def _build_node_lane(self, node: NodeProgress) -> Lane:
        """Return the lane that shows when the node took part, and when it was stopped."""
        axis = self.axis
        times = node.milestones
        end = times.get("finished", axis.end)
        bars = []
        if "enrolled" in times:
            bars.append(("reserved", axis.place(times["enrolled"], end)))
        if stop := times.get("stopping") or times.get("stopped"):
            bars.append(("down", axis.place(stop, times.get("started", end))))
        names = ("stopped", "reset", "started", "restarted", "finished")
        parts = [f"{name} {times[name]:%H:%M:%S}" for name in names if name in times]
        if node.state != "observed":
            parts.append("declared off" if node.state == "off" else "its state is not known")
        return Lane(node.name, bars, ", ".join(parts) or "no stop was observed")
