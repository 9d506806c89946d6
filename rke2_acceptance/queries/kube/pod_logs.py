"""What the containers of pods have logged since a moment, asked through the VIP."""

from __future__ import annotations

import re
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime
from functools import partial
from typing import TYPE_CHECKING
from urllib.parse import quote

from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding
from rke2_acceptance.queries.kube import objects
from rke2_acceptance.queries.log_lines import LogLine, parse_log_line
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.requests import HttpResponse, KubeGet, Result
from rke2_acceptance.queries.results import ParseError, excerpt

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from rke2_acceptance.queries.kube.pod import Pod

_TIMESTAMPED_LINE_PATTERN = re.compile(
    r"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d{1,9})?(?:Z|[+-]\d\d:\d\d)) (.*)"
)
_NO_PREVIOUS_LOG_TEXT = "previous terminated container"


@dataclass(frozen=True, slots=True)
class LogSource:
    """One container that logs.

    Attributes:
        restarted: it also has a log from before its last restart.
        recently_restarted: it was restarted since it was looked at, so that this log is one of those wanted.
    """

    namespace: str
    pod: str
    container: str
    restarted: bool
    recently_restarted: bool = False


def list_log_sources(
    pods: Iterable[Pod], earlier_pods: Iterable[Pod] = ()
) -> tuple[LogSource, ...]:
    """All containers of these pods, which were looked at `earlier_pods` as well."""
    began = {
        (pod.uid, container): count
        for pod in earlier_pods
        for container, count in pod.restart_counts
    }
    return tuple(
        LogSource(
            pod.namespace,
            pod.name,
            container,
            restarted=restarts > 0,
            recently_restarted=restarts > began.get((pod.uid, container), 0),
        )
        for pod in pods
        for container, restarts in pod.restart_counts
    )


class PodLogs(Observer):
    """Logs of pods."""

    @query
    def logs_since(self, log_sources: Sequence[LogSource], since: str) -> Query[tuple[PodLog, ...]]:
        """The logs of all these containers, by pod; one that cannot be read is no empty one."""

        def log(source: LogSource, more: str = "") -> KubeGet:
            names = source.namespace, source.pod, source.container
            namespace, pod, container = (quote(name, safe="") for name in names)
            path = f"/api/v1/namespaces/{namespace}/pods/{pod}/log?container={container}"
            return KubeGet(f"{path}&timestamps=true&sinceTime={since}{more}", limit)

        limit, former = self.cluster.limits.kubectl, partial(log, more="&previous=true")
        answers = yield [
            (former(each) if each.restarted else None, log(each)) for each in log_sources
        ]
        # A plan cannot know which of them will have been restarted.
        yield self.or_placeholder(list, [former(each) for each in log_sources])
        by_pod: dict[str, list[LogEntry]] = {each.pod: [] for each in log_sources}
        for each, (before, now) in zip(log_sources, answers, strict=True):
            by_pod[each.pod] += (*_read_previous_log(before, each), *_read_log(now, each))
        return tuple(
            PodLog(pod, tuple(sorted(entries, key=lambda each: each.at)))
            for pod, entries in by_pod.items()
        )


@dataclass(frozen=True, slots=True)
class LogEntry:
    """One line, and when the kubelet of its node took it."""

    container: str
    at: datetime
    line: LogLine


@dataclass(frozen=True, slots=True)
class PodLog:
    """The lines of all containers of one pod, also from before a restart, oldest first."""

    pod: str
    entries: tuple[LogEntry, ...]


def parse_container_log(container: str, text: str) -> tuple[LogEntry, ...]:
    """A log with `timestamps=true`."""
    return tuple(_parse_entry(container, row) for row in text.split("\n") if row)


def _parse_entry(container: str, line: str) -> LogEntry:
    if match := _TIMESTAMPED_LINE_PATTERN.fullmatch(line):
        with suppress(ValueError):
            return LogEntry(container, datetime.fromisoformat(match[1]), parse_log_line(match[2]))
    raise ParseError("a line of the log has no time")


def _read_previous_log(result: Result | None, source: LogSource) -> tuple[LogEntry, ...]:
    """What ended long ago, its node may have removed."""
    if result is None:
        return ()
    refused = (
        isinstance(result, HttpResponse)
        and result.status == 400
        and objects.get_api_error_message(result)
    )
    if not refused or _NO_PREVIOUS_LOG_TEXT not in refused:
        return _read_log(result, source)
    if source.recently_restarted:
        seen = f"container {source.container} was restarted meanwhile, and its earlier log is gone"
        look = f"kubectl -n {source.namespace} describe pod {source.pod}"
        raise InconclusiveError(Finding(seen, where=f"{source.namespace}/{source.pod}", hint=look))
    return ()


def _read_log(result: Result, source: LogSource) -> tuple[LogEntry, ...]:
    if not isinstance(result, HttpResponse):
        why = excerpt(getattr(result, "reason", "not answered"))
    elif result.status != 200:
        why = f"HTTP {result.status}: {objects.get_api_error_message(result)}"
    else:
        try:
            return parse_container_log(source.container, result.body.decode(errors="replace"))
        except ParseError as misread:
            why = str(misread)
    seen = f"the log of pod {excerpt(source.pod)} could not be read"
    raise InconclusiveError(Finding(seen, details=[why], hint=objects.format_kubectl_hint(result)))
