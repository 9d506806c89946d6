"""Finds out why RKE2 exits while something waits for its start.

systemd restarts RKE2 every few seconds for ever, so its unit stays `activating` and never fails.
This reads only the unit and its journal, which is little enough for the waits of a recovery.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Final

from rke2_acceptance.cluster.queries.host.units import Units
from rke2_acceptance.cluster.queries.known_causes import Log
from rke2_acceptance.cluster.queries.query import Observer, Query, or_unknown, query
from rke2_acceptance.components.nodes.startup import Startup
from rke2_acceptance.operations.diagnosis.examination.log_reader import build_log_requests, read_log
from rke2_acceptance.operations.diagnosis.examination.reduction import (
    DecisiveLine,
    Strength,
    find_decisive_lines,
    find_last_exit,
    parse_lines,
)
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.components.nodes.journal import LogEntry

LOOP_RESTARTS: Final = 3
"""A joining server may exit once or twice while etcd admits it."""
_EXITS: Final = frozenset({Strength.KNOWN_EXIT, Strength.EXIT, Strength.EFFECT})
_JOURNAL_SECONDS: Final = 10.0


@dataclass(frozen=True, slots=True)
class FailedStart:
    """Why RKE2 has exited on a node on which it is still starting.

    Attributes:
        restarts: How often systemd has restarted it.
        lines: The fatal line, and those that explain it.
        is_loop: Whether the latest attempt has ended with that line, as did those before it.
    """

    restarts: int
    lines: tuple[DecisiveLine, ...]
    is_loop: bool

    @property
    def shape(self) -> str:
        """Return what the repetitions of the fatal line have in common."""
        return _get_shape(self.lines[0])

    def describe(self, name: str) -> str:
        """Return a sentence that quotes the fatal line."""
        return f"RKE2 on {name} has exited with: {self.lines[0].quote}"


class FailedStarts(Observer):
    """Queries of the reason for which RKE2 does not finish starting."""

    @query
    def for_node(self, node: Node) -> Query[FailedStart | None]:
        """Return why RKE2 has exited, or None unless it has been restarted and is not up yet."""
        unit = yield self.observer_for(Units).rke2_in_utc.subquery(node)
        if unit.active != "activating" or not unit.restarts:
            return None
        request = build_log_requests(self.cluster, node)[Log.JOURNAL]
        result, _ = yield (
            replace(request, limit=min(request.limit, _JOURNAL_SECONDS)),
            # This registers the secrets in the settings before any line is quoted.
            self.observer_for(Startup).settings_for_reset.subquery(node),
        )
        return find_failed_start(read_log(Log.JOURNAL, result), unit.restarts)

    @query
    def for_nodes(self, nodes: Sequence[Node]) -> Query[dict[str, FailedStart]]:
        """Return the failed starts by the names of their nodes, as far as they can be read."""
        results = yield {node.name: or_unknown(self.for_node.subquery(node)) for node in nodes}
        return {name: row for name, row in results.items() if isinstance(row, FailedStart)}


def find_failed_start(journal: Sequence[LogEntry], restarts: int) -> FailedStart | None:
    """Return the exit that the end of the journal shows, unless RKE2 has got further since."""
    lines = find_decisive_lines({Log.JOURNAL: journal}, journal[-1].timestamp) if journal else []
    if not lines or lines[0].strength not in _EXITS:
        return None
    position = len(journal) - lines[0].lines_from_end
    later = parse_lines(Log.JOURNAL, journal[position + 1 :])
    has_ended = not any(line.key.startswith("starting rke2") for line in later)
    shapes = {_get_shape(lines[0])}
    for _ in range(LOOP_RESTARTS - 1):
        if earlier := find_last_exit(journal[:position]):
            shapes.add(_get_shape(earlier[0]))
            position -= earlier[0].lines_from_end
    is_loop = has_ended and restarts >= LOOP_RESTARTS and len(shapes) == 1
    return FailedStart(restarts, tuple(lines), is_loop)


def _get_shape(line: DecisiveLine) -> str:
    """Return a line's words without numbers and order. RKE2 lists files in a random order."""
    return " ".join(sorted(re.findall(r"\b[^\W\d]+\b", line.quote)))
