"""Runs probes from the test pods and from the hosts, and repeats those that fail."""

import time
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from rke2_acceptance.cluster.queries.host.tcp import Ports, TcpResult
from rke2_acceptance.cluster.queries.kube.pod_exec import read_exec_output
from rke2_acceptance.cluster.queries.query import Query, or_unknown, run_query
from rke2_acceptance.cluster.queries.results import Unknown
from rke2_acceptance.operations.network import busybox
from rke2_acceptance.operations.network.probes import (
    PORT,
    TOLERATED_RELAPSES,
    Kind,
    Pair,
    Probe,
    ProbeResult,
    Results,
    Status,
)
lazy from rke2_acceptance.drills.sandbox.sandbox import Sandbox
lazy from rke2_acceptance.operations.network.pods import ProbePod

LOOPBACK: Final = "127.0.0.1"
REJECTED: Final = "rejected by a firewall"
# How often a pod or a host is asked before its probes count as inconclusive.
_MAX_INCONCLUSIVE_ATTEMPTS: Final = 2
# A probe that fails at random often passes three times in a row, so a doubtful one needs more.
_DOUBTFUL_RETRY_FACTOR: Final = 3
# On a busy node, a test pod can wait seconds for the CPU. By default this gives a repeated probe
# five seconds, which is also how long a resolver waits.
_RETRY_TIMEOUT_FACTOR: Final = 2.5
# A probe is up to three processes, and all of them must fit into the memory limit of the pod.
_MAX_CONCURRENT_PROBES: Final = 100


def is_self_test(probe: Probe) -> bool:
    """Return whether the probe stays in its pod, and so only shows that the image can run it."""
    return probe.address == LOOPBACK


def _limit_per_source(probes: Iterable[Probe]) -> list[Probe]:
    """Return as many of each node's probes as it can run at once."""
    by_source: dict[str, list[Probe]] = {}
    for probe in probes:
        by_source.setdefault(probe.source, []).append(probe)
    return [probe for group in by_source.values() for probe in group[:_MAX_CONCURRENT_PROBES]]


@dataclass
class Prober:
    """Runs probes and collects their results.

    Attributes:
        pods: The running test pods by node.
        results: The attempts of each probe that has run.
        inconclusive: For each probe, the reasons of the attempts that neither passed nor failed.
        reports: The latest report of each pod, by node.
    """

    sandbox: Sandbox
    pods: Mapping[str, ProbePod]
    question: busybox.DnsQuestion
    results: Results = field(default_factory=dict)
    inconclusive: dict[Probe, list[str]] = field(default_factory=dict)
    reports: dict[str, busybox.PodReport] = field(default_factory=dict)

    def run(self, probes: Iterable[Probe]) -> None:
        """Run the probes, and repeat each one until its status is clear."""
        pending = list(probes)
        started_at = time.monotonic()

        def attempt() -> bool:
            batch = _limit_per_source(pending)
            self._record(batch, self.send(batch))
            elapsed = time.monotonic() - started_at
            pending[:] = [probe for probe in pending if self._needs_attempt(probe, elapsed)]
            return not pending

        if pending:
            self.sandbox.poll_last_result(
                attempt,
                bool,
                within=self.sandbox.cluster.limits.trial_lives,
                description="every probe has passed or has been repeated",
            )
        for probe in pending:
            self.add_inconclusive(probe, "the test pods' lifetime ran out first")

    def add_inconclusive(self, probe: Probe, reason: str) -> None:
        """Record an attempt that neither passed nor failed."""
        self.inconclusive.setdefault(probe, []).append(reason)

    def has_given_up(self, probe: Probe) -> bool:
        """Return whether too many attempts of the probe were inconclusive to try it again."""
        return len(self.inconclusive.get(probe, ())) >= _MAX_INCONCLUSIVE_ATTEMPTS

    def _needs_attempt(self, probe: Probe, elapsed: float) -> bool:
        """Return whether the probe has to run again."""
        limits = self.sandbox.cluster.limits
        if self.has_given_up(probe):
            return False
        if (result := self.results.get(probe)) is None:
            return True
        if result.relapse_count > TOLERATED_RELAPSES:
            return False
        if result.status is Status.PASSED:
            is_doubtful = result.relapse_count > 0 or probe.kind in {Kind.DNS, Kind.RESOLVER}
            factor = _DOUBTFUL_RETRY_FACTOR if is_doubtful else 1
            return result.failure_count > 0 and result.streak < factor * limits.network_retries
        is_settling = probe.kind is Kind.SERVICE and elapsed < limits.network_service
        return result.streak <= limits.network_retries or (
            is_settling and result.status is Status.FAILED
        )

    def _record(self, probes: Iterable[Probe], attempt: busybox.PodReport) -> None:
        """Add the outcome of one attempt to the history of each probe."""
        for probe in probes:
            if probe in attempt.errors:
                earlier = self.results[probe].errors if probe in self.results else ()
                self.results[probe] = ProbeResult((*earlier, attempt.errors[probe]))
            else:
                self.add_inconclusive(probe, attempt.unreadable[probe])

    def send(self, probes: Iterable[Probe], also_ask: Iterable[str] = ()) -> busybox.PodReport:
        """Run the probes once and all together, and return their outcomes in one report.

        The pods on the nodes in `also_ask` report their counters even if they have no probe.
        """
        in_pods: dict[str, list[Probe]] = {node: [] for node in also_ask}
        on_hosts: dict[str, list[Probe]] = {}
        for probe in probes:
            (on_hosts if probe.kind is Kind.HOST else in_pods).setdefault(probe.source, []).append(
                probe
            )

        def send_all() -> Query[list[busybox.PodReport | Unknown]]:
            reports: list[busybox.PodReport | Unknown] = yield [
                *(or_unknown(self._run_in_pod(*item)) for item in in_pods.items()),
                *(or_unknown(self._run_on_host(*item)) for item in on_hosts.items()),
            ]
            return reports

        for node in in_pods:
            self.reports.pop(node, None)
        combined = busybox.PodReport()
        reports = run_query(self.sandbox.client, send_all(), refresh=True)
        for group, report in zip([*in_pods.values(), *on_hosts.values()], reports, strict=False):
            if isinstance(report, Unknown):
                combined.unreadable |= dict.fromkeys(group, report.reason)
            else:
                combined.errors |= report.errors
                combined.unreadable |= report.unreadable
        return combined

    def _run_in_pod(self, node: str, probes: Sequence[Probe]) -> Query[busybox.PodReport]:
        """Run the probes in the node's test pod."""
        limits = self.sandbox.cluster.limits
        is_repeated = any(probe in self.results for probe in probes)
        probe_timeout = limits.network_probe * (_RETRY_TIMEOUT_FACTOR if is_repeated else 1)
        argv = busybox.build_probe_command(probes, self.question, probe_timeout)
        timeout = probe_timeout + limits.kubectl
        output = read_exec_output(
            (yield self.pods[node].target.build_request(*argv, timeout=timeout))
        )
        self.reports[node] = busybox.parse_probe_output(output.stdout, probes)
        return self.reports[node]

    def _run_on_host(self, node: str, probes: Sequence[Probe]) -> Query[busybox.PodReport]:
        """Connect from the node's own network to the pods, over SSH."""
        cluster = self.sandbox.cluster
        addresses = list(dict.fromkeys(probe.address for probe in probes))
        ports = Ports(cluster, self.sandbox.client)
        outcomes = yield from ports.probe.subquery(
            node, addresses, cluster.limits.network_probe, PORT
        )
        errors = {
            address: "" if outcome is TcpResult.OPEN else outcome.value
            for address, outcome in outcomes.items()
        }
        return busybox.PodReport({probe: errors[probe.address] for probe in probes})

    def get_received_count(self, node: str, family: int) -> int | None:
        """Return how many datagrams the node's pod had received when it last reported."""
        return self.reports[node].datagrams.get(family) if node in self.reports else None

    def get_sent_count(self, node: str, family: int) -> int | None:
        """Return how many datagrams the node's pod had sent when it last reported."""
        return self.reports[node].sent.get(family) if node in self.reports else None

    def fail_rejected_datagrams(self) -> None:
        """Fail the UDP probes that seemed to pass, although their pod has received no datagram.

        A firewall that rejects a datagram sends the same answer as the pod would.
        """
        passed = [
            probe
            for probe, result in self.results.items()
            if probe.kind is Kind.UDP and result.status is Status.PASSED
        ]
        own = {
            (probe.source, probe.family): len(self.results[probe].errors)
            for probe in passed
            if is_self_test(probe)
        }

        def is_unconfirmed(probe: Probe) -> bool:
            count = self.get_received_count(probe.target, probe.family)
            return count is not None and count <= own.get((probe.target, probe.family), 0)

        doubtful = [probe for probe in passed if not is_self_test(probe) and is_unconfirmed(probe)]
        if doubtful:
            # A pod may have reported before the others sent anything.
            self.send((), also_ask={probe.target for probe in doubtful})
        for probe in filter(is_unconfirmed, doubtful):
            self.results[probe] = ProbeResult((REJECTED,))

    def find_arrivals(self, paths: Iterable[tuple[Pair, int]]) -> dict[Pair, bool]:
        """Return whether a datagram arrives on each path, whatever happens to the answer.

        A pod only counts datagrams and does not know their senders, so of several paths to one
        node, only the first is tested. Each path comes with its IP version.
        """
        probes: dict[str, Probe] = {}
        for (source, target), family in paths:
            if source in self.pods and target in self.pods:
                address = self.pods[target].addresses[family]
                probes.setdefault(target, Probe(Kind.UDP, source, target, address, family=family))
        if not probes:
            return {}

        def count() -> dict[str, int | None]:
            self.send((), also_ask=probes)
            return {
                node: self.get_received_count(node, probe.family) for node, probe in probes.items()
            }

        before = count()
        sent = self.send(probes.values()).errors
        after = count()
        arrivals = {}
        for node, probe in probes.items():
            earlier = before[node]
            later = after[node]
            if probe in sent and earlier is not None and later is not None:
                arrivals[probe.pair] = later > earlier
        return arrivals
