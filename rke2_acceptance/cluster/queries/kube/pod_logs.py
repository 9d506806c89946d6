"""Queries of container logs since a given time, sent through the VIP."""

import re
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime
from functools import partial
from urllib.parse import quote

from rke2_acceptance.cluster.queries.findings import Diagnose, Finding
from rke2_acceptance.cluster.queries.kube import objects
from rke2_acceptance.cluster.queries.log_lines import LogLine, parse_log_line
from rke2_acceptance.cluster.queries.query import Observer, Query, query
from rke2_acceptance.cluster.queries.requests import HttpResponse, KubeGet, Result
from rke2_acceptance.cluster.queries.results import ParseError, excerpt
from rke2_acceptance.common.findings.verdicts import InconclusiveError
lazy from rke2_acceptance.cluster.queries.kube.pods import Pod

_TIMESTAMPED_LINE_PATTERN = re.compile(
    r"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d{1,9})?(?:Z|[+-]\d\d:\d\d)) (.*)"
)
_NO_PREVIOUS_LOG_TEXT = "previous terminated container"


@dataclass(frozen=True, slots=True)
class LogSource:
    """A container whose log is to be read.

    Attributes:
        restarted: Whether it also has a log from before its last restart.
        recently_restarted: Whether it restarted during the observed period, which makes its
            previous log required.
    """

    namespace: str
    pod: str
    container: str
    restarted: bool
    recently_restarted: bool = False


def list_log_sources(
    pods: Iterable[Pod], earlier_pods: Iterable[Pod] = ()
) -> tuple[LogSource, ...]:
    """Return a log source for each container of the pods.

    Args:
        pods: The pods in their current state.
        earlier_pods: The same pods at the start of the period, to detect restarts since then.
    """
    earlier_counts = {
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
            recently_restarted=restarts > earlier_counts.get((pod.uid, container), 0),
        )
        for pod in pods
        for container, restarts in pod.restart_counts
    )


class PodLogs(Observer):
    """Queries of pod logs."""

    @query
    def logs_since(self, log_sources: Sequence[LogSource], since: str) -> Query[tuple[PodLog, ...]]:
        """Return the logs of the containers since the timestamp `since`, grouped by pod.

        Raises:
            InconclusiveError: A log could not be read. It is never treated as empty.
        """

        def build_request(source: LogSource, suffix: str = "") -> KubeGet:
            names = source.namespace, source.pod, source.container
            namespace, pod, container = (quote(name, safe="") for name in names)
            path = f"/api/v1/namespaces/{namespace}/pods/{pod}/log?container={container}"
            return KubeGet(f"{path}&timestamps=true&sinceTime={since}{suffix}", limit, is_log=True)

        limit, build_previous_request = (
            self.cluster.limits.kubectl,
            partial(build_request, suffix="&previous=true"),
        )
        results = yield [
            (build_previous_request(source) if source.restarted else None, build_request(source))
            for source in log_sources
        ]
        # A dry run cannot know which containers will restart, so it lists all previous logs.
        yield self.or_placeholder(list, [build_previous_request(source) for source in log_sources])
        by_pod: dict[str, list[LogEntry]] = {source.pod: [] for source in log_sources}
        for source, (previous, current) in zip(log_sources, results, strict=True):
            by_pod[source.pod] += (
                *_read_previous_log(previous, source),
                *_read_log(current, source),
            )
        return tuple(
            PodLog(pod, tuple(sorted(entries, key=lambda entry: entry.at)))
            for pod, entries in by_pod.items()
        )


@dataclass(frozen=True, slots=True)
class LogEntry:
    """A log line and the time at which its node recorded it."""

    container: str
    at: datetime
    line: LogLine


@dataclass(frozen=True, slots=True)
class PodLog:
    """The log lines of all containers of a pod, oldest first, including previous logs."""

    pod: str
    entries: tuple[LogEntry, ...]


def parse_container_log(container: str, text: str) -> tuple[LogEntry, ...]:
    """Parse a container log that was requested with `timestamps=true`."""
    return tuple(_parse_entry(container, line) for line in text.split("\n") if line)


def _parse_entry(container: str, line: str) -> LogEntry:
    """Parse a line of a container's log, which must start with a timestamp."""
    if match := _TIMESTAMPED_LINE_PATTERN.fullmatch(line):
        with suppress(ValueError):
            return LogEntry(container, datetime.fromisoformat(match[1]), parse_log_line(match[2]))
    raise ParseError("a log line has no timestamp")


def _read_previous_log(result: Result | None, source: LogSource) -> tuple[LogEntry, ...]:
    """Return the log entries from before a container's last restart.

    The node may have removed that log. This is an error only if the restart was recent.
    """
    if result is None:
        return ()
    error_message = (
        isinstance(result, HttpResponse)
        and result.status == 400
        and objects.get_api_error_message(result)
    )
    if not error_message or _NO_PREVIOUS_LOG_TEXT not in error_message:
        return _read_log(result, source)
    if source.recently_restarted:
        observed = f"container {source.container} has restarted, and its previous log is gone"
        hint = Diagnose(f"kubectl -n {source.namespace} describe pod {source.pod}")
        raise InconclusiveError(
            Finding(observed, where=f"{source.namespace}/{source.pod}", hint=hint)
        )
    return ()


def _read_log(result: Result, source: LogSource) -> tuple[LogEntry, ...]:
    """Return the entries of a log response, or raise `InconclusiveError` if it is unusable."""
    if not isinstance(result, HttpResponse):
        reason = excerpt(getattr(result, "reason", "no response"))
    elif result.status != 200:
        reason = f"HTTP {result.status}: {objects.get_api_error_message(result)}"
    else:
        try:
            return parse_container_log(source.container, result.body.decode(errors="replace"))
        except ParseError as error:
            reason = str(error)
    observed = f"the log of pod {excerpt(source.pod)} could not be read"
    raise InconclusiveError(
        Finding(observed, details=[reason], hint=objects.format_kubectl_hint(result))
    )
