"""Separates what happened during Cilium's connectivity test from what happened before it.

Two of its tests look at the whole life of Cilium's pods. `check-log-errors` fails for any restart
and for any warning that is still in a log, and `no-unexpected-packet-drops` reads counters that
start with the agent. The suite therefore compares the cluster before and after the test. See
cilium-cli/connectivity/tests/errors.go in cilium/cilium.
"""

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from typing import Any, Final

from rke2_acceptance.cluster.inventory.cluster import Label
from rke2_acceptance.cluster.queries.findings import Diagnose, Finding, Findings, Hint
from rke2_acceptance.cluster.queries.host.clocks import build_clock_request, read_clock_skew
from rke2_acceptance.cluster.queries.identities import identify, identify_pod
from rke2_acceptance.cluster.queries.json_models import JsonModel, as_json
from rke2_acceptance.cluster.queries.kube import objects
from rke2_acceptance.cluster.queries.kube.pod_exec import ExecTarget, read_exec_output
from rke2_acceptance.cluster.queries.kube.pod_logs import LogSource, PodLogs, list_log_sources
from rke2_acceptance.cluster.queries.kube.pod_model import PodObject
from rke2_acceptance.cluster.queries.kube.pods import parse_pods
from rke2_acceptance.cluster.queries.query import Observer, Query, Uncached, or_unknown, query
from rke2_acceptance.cluster.queries.results import ParseError, Unknown, excerpt, require_known
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.incidentals import mask_counters
from rke2_acceptance.common.messages.text import format_count, format_omitted, sanitize
from rke2_acceptance.common.messages.times import parse_time
from rke2_acceptance.components.cilium.agents import AGENT_LOGS
from rke2_acceptance.components.pods.system_components import (
    CILIUM_AGENT,
    CILIUM_OPERATOR,
    HUBBLE_RELAY,
    SYSTEM_NAMESPACE,
)
from rke2_acceptance.drills.placeholders import make_placeholder
lazy from rke2_acceptance.cluster.queries.kube.pod_logs import PodLog
lazy from rke2_acceptance.cluster.queries.kube.pods import Pod

LOG_TEST: Final = "check-log-errors"
DROP_TEST: Final = "no-unexpected-packet-drops"
EARLIER_EVENTS: Final = {LOG_TEST: "restarts or log lines", DROP_TEST: "dropped packets"}
"""The tests that also count what happened before they started, and what they count."""

_MAX_NAME_LENGTH: Final = 253
_MAX_QUOTED_LINES: Final = 3
_CILIUM_LABELS: Final = frozenset(
    {
        Label("app.kubernetes.io/part-of", "cilium"),
        CILIUM_AGENT.label,
        CILIUM_OPERATOR.label,
        HUBBLE_RELAY.label,
        Label("k8s-app", "cilium-envoy"),
        Label("k8s-app", "hubble-ui"),
    }
)
# The operator restarts whenever it loses its lease, which the CLI tolerates too.
_OPERATOR_CONTAINER: Final = "cilium-operator"
_DROP_METRIC: Final = "cilium_drop_count_total"
_EXPECTED_DROP_REASONS: Final = frozenset(
    {
        "Forbidden ICMPv6 message",
        "Host datapath not ready",
        "Invalid source ip",
        "No egress gateway found",
        "Policy denied",
        "Policy denied by denylist",
        "Service backend not found",
        "Stale or unroutable IP",
        "Unknown ICMPv4 code",
        "Unknown ICMPv6 code",
        "Unknown L3 target address",
        "Unsupported L2 protocol",
        "Unsupported L3 protocol",
        "Unsupported protocol for NAT masquerade",
    }
)
"""The drops that cilium-cli v0.20 tolerates by default, because a sound cluster has them."""
_POLICY_PATHS: Final = (
    "/apis/networking.k8s.io/v1/namespaces/{}/networkpolicies",
    "/apis/cilium.io/v2/namespaces/{}/ciliumnetworkpolicies",
)

# The agent writes RFC 3339. Envoy writes `[2026-08-30 03:37:00.123]`, and both Go's own logger and
# the nginx of Hubble UI write `2026/08/30 03:37:00`. A container's local time is UTC.
_TIMESTAMP = re.compile(
    r'(?:^\[?|\btime="?|"time": ?")'
    r"(\d{4}[-/]\d\d[-/]\d\d[T ]\d\d:\d\d:\d\d(?:\.\d+)?(?:Z|[+-]\d\d:\d\d)?)"
)
_LOG_LINE = re.compile(r"\(\d+ occurrences\)$|\blevel=\w")
_ENVOY_ERROR = re.compile(r"\[(?:error|critical)\]")
_DROP_REASON = re.compile(r'"reason": ?"([^"]+)"')
_FOUND_LOGS = re.compile(r"Found (?P<count>\d{1,6}) logs")
_LOG_SOURCE = re.compile(r"logs in \S*/(?P<pod>[^\s/]+) ")
_RESTART_COUNT = re.compile(r"Non-zero \(\d+\) restart count")
_PREVIOUS_CONTAINER = re.compile(r"from before pod restart|previous terminated container")


@dataclass(slots=True)
class ReportedFailure:
    """A failure message of one of the two tests, with the lines that follow it."""

    test: str
    message: str
    lines: list[str] = field(default_factory=list)

    @property
    def quoted_log_lines(self) -> list[str]:
        """Return the log lines that it quotes. Each is the latest one with its message."""
        return [line for line in (self.message, *self.lines) if _LOG_LINE.search(line)]


@dataclass(frozen=True, slots=True)
class CiliumState:
    """Cilium's unfinished pods and its counters at one moment.

    Attributes:
        time: That moment, by the clock of a server.
        drops: The number of packets that each agent has dropped, by its node and by the reason.
    """

    time: datetime | Unknown
    pods: tuple[Pod, ...]
    drops: dict[str, Counter[str] | Unknown]


class _PolicyList(JsonModel, frozen=True):
    items: list[Any]


class _Metric(JsonModel, frozen=True):
    name: str = ""
    labels: dict[str, str] | None = None
    value: float = 0


def parse_drop_counts(text: str) -> Counter[str]:
    """Return the dropped packets by reason, from `cilium-dbg metrics list -o json`."""
    counts = Counter[str]()
    # Go prints an empty list as `null`.
    for metric in () if text.strip() == "null" else as_json(list[_Metric])(text):
        if metric.name == _DROP_METRIC and metric.labels:
            counts[metric.labels.get("reason", "")] += int(metric.value)
    return counts


class CiliumHistory(Observer):
    """Queries of what Cilium's pods and earlier tests have accumulated."""

    @query
    def state(self, *, with_drops: bool = True) -> Query[CiliumState]:
        """Return the current restart counts and, if they are wanted, the drop counters."""
        request = objects.build_list_request(self.cluster, PodObject.path_in(SYSTEM_NAMESPACE))
        time, response = yield Uncached((or_unknown(self._query_time()), request))
        all_pods: tuple[Pod, ...] = self.or_placeholder(
            lambda: objects.parse_response(response, parse_pods).pods, ()
        )
        pods = tuple(
            pod for pod in all_pods if _CILIUM_LABELS.intersection(pod.labels) and not pod.finished
        )
        agents = self.or_placeholder(
            lambda: {pod.node: pod.name for pod in pods if CILIUM_AGENT.label in pod.labels},
            {"<node>": make_placeholder("cilium-pod")},
        )
        if not with_drops:
            unread = Unknown("the drop counters were not read")
            return CiliumState(time, pods, dict.fromkeys(agents, unread))
        drops = yield Uncached(
            {node: or_unknown(self._query_drops(pod)) for node, pod in agents.items()}
        )
        return CiliumState(time, pods, drops)

    @query
    def has_policies(self, namespaces: Sequence[str]) -> Query[bool]:
        """Return whether one of the namespaces has a network policy."""
        responses = yield Uncached(
            [
                objects.build_list_request(self.cluster, path.format(namespace))
                for namespace in namespaces
                for path in _POLICY_PATHS
            ]
        )
        return any(objects.parse_response(item, as_json(_PolicyList)).items for item in responses)

    def _query_time(self) -> Query[datetime]:
        """Return the time by a server's clock, because the workstation's clock may differ."""
        result = yield build_clock_request(self.cluster, self.cluster.api_servers[0].name)
        skew = read_clock_skew(result)
        time: datetime = result.at + timedelta(seconds=skew.ahead)
        # Older agents log whole seconds.
        return time.replace(microsecond=0)

    def _query_drops(self, pod: str) -> Query[Counter[str]]:
        """Return the packets that the agent in this pod has dropped, by reason."""
        agent = ExecTarget(SYSTEM_NAMESPACE, pod, "cilium-agent")
        argv = ("cilium-dbg", "metrics", "list", "-p", _DROP_METRIC, "-o", "json")
        result = yield agent.build_request(*argv, timeout=self.cluster.limits.kubectl)
        output = read_exec_output(result)
        try:
            return parse_drop_counts(output.stdout)
        except ParseError:
            message = f"the drop counters of {excerpt(pod)} could not be read"
            details = [excerpt(output.stderr or output.stdout)]
            finding = Finding(message, details=details, hint=Diagnose(AGENT_LOGS))
            raise InconclusiveError(finding) from None

    def read_logs_since(self, state: CiliumState) -> tuple[PodLog, ...]:
        """Return what the containers have logged since that moment."""
        sources = self.or_placeholder(
            lambda: [
                LogSource(pod.namespace, pod.name, container.name, restarted=False)
                for pod in state.pods
                for container in pod.containers
            ],
            [
                LogSource(
                    SYSTEM_NAMESPACE,
                    make_placeholder("cilium-pod"),
                    make_placeholder("container"),
                    restarted=False,
                )
            ],
        )
        since = self.or_placeholder(
            lambda: f"{require_known(state.time):%Y-%m-%dT%H:%M:%SZ}", make_placeholder("time")
        )
        return self.observer_for(PodLogs).logs_since(sources, since)


def check_no_new_restarts(before: CiliumState, after: CiliumState) -> Iterator[Finding]:
    """Yield a finding for each container that restarted, and for each agent that was replaced."""
    identities = {pod.name: identify_pod(pod) for pod in after.pods}
    for source in list_log_sources(after.pods, before.pods):
        if source.recently_restarted and source.container != _OPERATOR_CONTAINER:
            pod = sanitize(source.pod, _MAX_NAME_LENGTH)
            container = sanitize(source.container, _MAX_NAME_LENGTH)
            yield Finding(
                f"{container} in {pod} restarted during the connectivity test",
                identity=[f"{container} in {identities[source.pod]} restarted"],
                hint=Diagnose(
                    f"kubectl -n {SYSTEM_NAMESPACE} logs {pod} -c {container} --previous"
                ),
            )
    remaining = {pod.uid for pod in after.pods}
    for agent in before.pods:
        if CILIUM_AGENT.label in agent.labels and agent.uid not in remaining:
            yield Finding(
                f"the Cilium agent {excerpt(agent.name)} ended during the connectivity test",
                identity=[f"{identify_pod(agent)} ended"],
                hint=Diagnose(CILIUM_AGENT.hint),
            )


def check_no_new_drops(
    failures: Sequence[ReportedFailure], before: CiliumState, after: CiliumState
) -> Iterator[Finding]:
    """Yield a finding for each counter that the CLI objects to, and that grew during the test.

    The CLI stops at the first agent whose counters it cannot read. Then every counter counts that
    it would not have tolerated.
    """
    named = [_DROP_REASON.findall("\n".join([item.message, *item.lines])) for item in failures]
    reasons = {reason for group in named for reason in group}
    for node, counts in after.drops.items():
        earlier_counts = require_known(before.drops.get(node, Counter()))
        for reason, count in (require_known(counts) - earlier_counts).items():
            if reason in reasons or not (all(named) or reason in _EXPECTED_DROP_REASONS):
                yield Finding(
                    f"Cilium dropped {format_count(count, 'packet')} during the connectivity test",
                    where=sanitize(node, _MAX_NAME_LENGTH),
                    details=[f"the reason is {excerpt(reason)}"],
                    identity=[f"Cilium dropped packets on {node}: {reason}"],
                    hint=Hint("the counters are in the evidence; for more: cilium sysdump"),
                )


def check_no_new_log_errors(
    failures: Sequence[ReportedFailure], before: CiliumState, history: CiliumHistory
) -> Findings:
    """Return a finding unless every log line that the CLI objects to is older than the test.

    Restarts and the logs of earlier containers are left to `check_no_new_restarts`. If the CLI
    failed for another reason, such as the missing log of an evicted pod, the logs are read here.
    """
    lines: list[tuple[str, str]] = []  # Each line is preceded by the name of its pod.
    faults = set()
    is_explained = True
    for failure in failures:
        if _PREVIOUS_CONTAINER.search(failure.message):
            continue
        quoted = failure.quoted_log_lines
        announced = _FOUND_LOGS.search(failure.message)
        source = _LOG_SOURCE.search(failure.message)
        name = source["pod"] if source else "Cilium"
        if announced and (unquoted := int(announced["count"]) - len(quoted)) > 0:
            lines.append((name, failure.message))
            # Lines that were not read cannot be compared, so no acceptance lasts.
            faults.add(f"{format_omitted(unquoted)} lines")
        elif quoted:
            start = require_known(before.time)
            lines += [(name, line) for line in quoted if not _is_older(line, start)]
        elif not _RESTART_COUNT.search(failure.message):
            is_explained = False
    if not lines and not is_explained:
        lines = [
            (log.pod, entry.line.text)
            for log in history.read_logs_since(before)
            for entry in log.entries
            if entry.line.is_error or _ENVOY_ERROR.search(entry.line.text)
        ]
    if not lines:
        return ()
    distinct_lines = list(dict.fromkeys(line for _, line in lines))
    details = [excerpt(line) for line in distinct_lines[:_MAX_QUOTED_LINES]]
    message = "Cilium logged errors or warnings that are not dated before the connectivity test"
    finding = Finding(message, details=details, hint=Diagnose(AGENT_LOGS))
    identities = {pod.name: identify_pod(pod) for pod in before.pods}
    faults.update(f"{identities.get(name, name)}: {mask_counters(line)}" for name, line in lines)
    return (identify(finding, sorted(faults), summary="Cilium logged an error"),)


def _is_older(line: str, start: datetime) -> bool:
    """Return whether a log line has a timestamp before `start`."""
    match = _TIMESTAMP.search(line)
    time = parse_time(match[1].replace("/", "-")) if match else None
    return time is not None and time.replace(tzinfo=time.tzinfo or UTC) < start
