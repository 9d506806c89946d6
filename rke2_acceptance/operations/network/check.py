"""The network test from start to end: choose the nodes, start the pods, probe and explain."""

import time
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

import msgspec

from rke2_acceptance.cluster.queries.context import Measurement, node_cause
from rke2_acceptance.cluster.queries.findings import (
    Diagnose,
    Finding,
    Fix,
    Level,
    split_into_findings,
)
from rke2_acceptance.cluster.queries.kube import objects
from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
from rke2_acceptance.cluster.queries.query import Query, run_query
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.pods.dns import get_kubernetes_service_name
from rke2_acceptance.drills.advice import adapt_advice
from rke2_acceptance.operations.network import loss, obstacles, ownership, pods, sampling, targets
from rke2_acceptance.operations.network.busybox import DnsQuestion
from rke2_acceptance.operations.network.diagnosis import diagnose
from rke2_acceptance.operations.network.evidence import gather_evidence
from rke2_acceptance.operations.network.findings import build_findings, describe_restored_forwarding
from rke2_acceptance.operations.network.hosts import HostNetworks
from rke2_acceptance.operations.network.matrix import build_matrix
from rke2_acceptance.operations.network.pods import NetworkObjects, ProbePod
from rke2_acceptance.operations.network.prober import Prober, is_self_test
from rke2_acceptance.operations.network.probes import UDP_KINDS, Kind, Probe, Status
from rke2_acceptance.records.applylog.network import MATRIX, SUSPECTED
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.context import Context
lazy from rke2_acceptance.drills.sandbox.sandbox import Sandbox

SERVICE_COUNT: Final = 2
"""The number of test Services. With two, no pod has to reach itself through one."""
_PEERS_OF_FOCUS: Final = 3
# Some candidates may be NotReady or run Windows.
_CANDIDATES_PER_PEER: Final = 3
_FOLLOW_UP_ROUNDS: Final = 2


def check_network(
    ctx: Context, sandbox: Sandbox, focus: Collection[str] = (), exclude: Collection[str] = ()
) -> list[Finding]:
    """Test the pod network, record the matrix in the context, and return the findings.

    The findings have the levels FAIL, UNKNOWN and WARN, and codes such as `network.blocked`.

    Args:
        ctx: The context of the running check.
        sandbox: A sandbox that has not been started. The caller removes it.
        focus: If given, only these nodes and a few peers are tested, so the cost does not grow
            with the cluster. A peer that cannot be tested is then not reported.
        exclude: Nodes to leave alone, such as those that are being upgraded.
    """
    test = _NetworkTest(ctx, sandbox, focus, exclude)
    try:
        test.run()
    except InconclusiveError as error:
        # A webhook that refuses every pod gives the same finding for each.
        test.findings += dict.fromkeys(
            obstacles.describe_interruption(ctx.cluster, reason)
            for reason in split_into_findings(error)
        )
    findings = [_adapt_steps(ctx.cluster, finding) for finding in test.findings]
    return sorted(findings, key=lambda finding: finding.rank)


def _adapt_steps(cluster: Cluster, finding: Finding) -> Finding:
    """Return the finding with commands that fit the paths and the login of their nodes."""
    diagnose = tuple(adapt_advice(cluster, step) for step in finding.diagnose)
    fix = tuple(adapt_advice(cluster, step) for step in finding.fix)
    if (diagnose, fix) == (finding.diagnose, finding.fix):
        return finding
    return finding.copy_with(diagnose=diagnose, fix=fix)


def list_candidates(
    cluster: Cluster, focus: Collection[str], exclude: Collection[str]
) -> list[str]:
    """Return the focus and then its possible peers, which are spread over the inventory."""
    others = [node.name for node in cluster.nodes if node.name not in {*focus, *exclude}]
    stride = max(1, len(others) // _PEERS_OF_FOCUS)
    spread = sorted(range(len(others)), key=lambda position: position % stride)
    peers = [others[position] for position in spread[: _PEERS_OF_FOCUS * _CANDIDATES_PER_PEER]]
    return [*sorted(focus), *peers]


def query_nodes(
    cluster: Cluster, focus: Collection[str], exclude: Collection[str]
) -> Query[dict[str, RegisteredNode | None]]:
    """Return the Node objects that may take part, with None for a node that is not registered."""
    if focus:
        names = list_candidates(cluster, focus, exclude)
        queries = {name: objects.query_object(cluster, RegisteredNode, name) for name in names}
        nodes: dict[str, RegisteredNode | None] = yield queries
        return nodes
    nodes = dict.fromkeys(node.name for node in cluster.nodes)
    nodes |= {node.name: node for node in (yield objects.query_list(cluster, RegisteredNode))}
    return {name: node for name, node in nodes.items() if name not in exclude}


@dataclass
class _NetworkTest:
    """The state of one run of the test.

    Attributes:
        nodes: The Linux nodes that take part or should.
        untested: The finding for each of them that has no working test pod.
        without_forwarding: The nodes that did not forward packets before their pods started.
        registered: The Node objects of the nodes that get a pod.
    """

    ctx: Context
    sandbox: Sandbox
    focus: Collection[str]
    exclude: Collection[str]
    nodes: list[str] = field(default_factory=list)
    untested: dict[str, Finding] = field(default_factory=dict)
    without_forwarding: list[str] = field(default_factory=list)
    findings: list[Finding] = field(default_factory=list)
    registered: list[RegisteredNode] = field(default_factory=list)
    started_at: float = field(default_factory=time.monotonic)

    @property
    def _objects(self) -> NetworkObjects:
        """Return the observer of the probed objects."""
        return self.ctx.query(NetworkObjects)

    def run(self) -> None:
        """Run the test and collect its findings."""
        running = self._start_pods()
        prober = Prober(self.sandbox, running, DnsQuestion(""))
        if running:
            self._probe(prober)
            self._discard_unreliable_results(prober)
        self.findings += [
            finding for node, finding in self.untested.items() if self._is_reported(node)
        ]
        inconclusive = [probe for probe in prober.inconclusive if probe not in prober.results]
        self.findings += self._describe_inconclusive(prober, inconclusive)
        self._record(prober, inconclusive)
        results = {
            probe: result for probe, result in prober.results.items() if not is_self_test(probe)
        }
        if explanations := diagnose(results):
            evidence = gather_evidence(prober, explanations, self.registered)
            self.findings += build_findings(explanations, evidence)
        self.findings += map(describe_restored_forwarding, self._list_restored_forwarding())

    def _list_restored_forwarding(self) -> list[str]:
        """Return the nodes that did not forward before the test, and do now."""
        reported = {
            finding.where for finding in self.findings if finding.code == "network.forwarding"
        }
        nodes = [node for node in self.without_forwarding if node not in reported]
        still_off = self.ctx.query(HostNetworks).list_without_forwarding.refresh(nodes)
        return [node for node in nodes if node not in still_off]

    def _is_reported(self, node: str) -> bool:
        """Return whether it matters that a node was not tested. One peer is enough for a focus."""
        has_peer = any(name not in self.focus and name not in self.untested for name in self.nodes)
        return not self.focus or node in self.focus or not has_peer

    def _choose_nodes(self) -> list[str]:
        """Return the nodes that get a pod, and remember those that should but cannot."""
        query = query_nodes(self.ctx.cluster, self.focus, self.exclude)
        ready: list[str] = []
        left_out = []
        for name, node in run_query(self.ctx.client, query, refresh=True).items():
            if self.focus and len(set(ready).difference(self.focus)) >= _PEERS_OF_FOCUS:
                break
            if node and not node.is_linux:
                left_out.append(name)
                continue
            self.nodes.append(name)
            if node and node.is_ready:
                ready.append(name)
                self.registered.append(node)
                continue
            self.untested[name] = Finding(
                f"{name} was not tested, because it is {'not Ready' if node else 'not registered'}",
                where=name,
                code="network.node",
                level=Level.UNKNOWN,
                cause=node_cause(name),
                hint=Diagnose(f"kubectl describe node {name}"),
            )
        if left_out:
            self.ctx.facts["windows_nodes"] = left_out
        if not self.nodes:
            raise InconclusiveError("there is no Linux node to test")
        return ready

    def _start_pods(self) -> dict[str, ProbePod]:
        """Start a pod on each node that is Ready, and return those that run."""
        if not (nodes := self._choose_nodes()):
            return {}
        # Most plugins turn forwarding on when they create a pod, which would hide the fault.
        hosts = [node.name for node in self.ctx.cluster.nodes if node.name in nodes]
        self.without_forwarding = self.ctx.query(HostNetworks).list_without_forwarding.refresh(
            hosts
        )
        created = pods.create_pods(self.sandbox, nodes)
        try:
            if expired := ownership.remove_expired_namespaces(self.sandbox):
                self.ctx.facts["expired_namespaces"] = expired
        except InconclusiveError as error:
            self.findings += [
                Finding(reason, where="cluster", code="network.leftover", level=Level.WARN)
                for reason in split_into_findings(error)
            ]
        running, findings = pods.wait_for_pods(self.sandbox, created)
        self.untested |= {finding.where: finding for finding in findings}
        self.findings += _check_addresses(running.values())
        return running

    def _probe(self, prober: Prober) -> None:
        """Run all probes, and then test the suspects of a sample against further peers."""
        running = prober.pods
        names = list(running)
        hosts = {node.name for node in self.ctx.cluster.nodes}
        anchors = {node: running[node].target for node in names[:SERVICE_COUNT]}
        services = pods.create_services(self.sandbox, anchors)

        def query_targets() -> Query[Any]:
            return (
                yield self._objects.api_service.subquery(), self._objects.dns_endpoints.subquery()
            )

        api_service, endpoints = run_query(self.ctx.client, query_targets(), refresh=True)
        api_addresses = pods.index_by_family(api_service.addresses)
        family = next(iter(api_addresses))
        prober.question = DnsQuestion(
            f"{get_kubernetes_service_name(self.ctx.cluster)}.", {4: "a", 6: "aaaa"}[family]
        )
        self.ctx.facts["dns_pods"] = len({endpoint.pod for endpoint in endpoints})
        # A DNS pod on a node that is down, or may be, says nothing about DNS.
        endpoints = [
            endpoint
            for endpoint in endpoints
            if endpoint.node in running or (endpoint.ready and not self._is_down(endpoint.node))
        ]
        pairs = sampling.choose_pairs(names, self.ctx.limits.network_full_mesh)
        prober.run(
            [
                *targets.list_self_tests(names),
                *targets.list_path_probes(running, pairs or {(names[0], names[0])}, hosts),
                *targets.list_service_probes(running, services, api_addresses),
                *targets.list_dns_probes(running, endpoints, family),
            ]
        )
        for _ in range(_FOLLOW_UP_ROUNDS):
            further = sampling.choose_further_pairs(names, prober.results) - pairs
            pairs |= further
            prober.run(targets.list_path_probes(running, further, hosts))
        prober.fail_rejected_datagrams()
        # Bursts come last, because they use up the ICMP answers that the UDP probes need.
        loss.measure_loss(prober)
        self.findings += map(_describe_missing_login, sorted(running.keys() - hosts))

    def _is_down(self, node: str) -> bool:
        """Return whether the node is not Ready or is being changed."""
        is_not_ready = node in self.untested and self.untested[node].code == "network.node"
        return is_not_ready or node in self.exclude

    def _find_stopped_pods(self, prober: Prober) -> None:
        """Count the nodes whose pods have stopped during the test as untested."""
        states = self._objects.pods.refresh(self.sandbox.namespace)
        # A kubelet stops an expired pod some time before the pod's status says so.
        is_overdue = time.monotonic() - self.started_at >= self.ctx.limits.trial_lives
        interrupted = {probe.source for probe in prober.inconclusive}
        for node, pod in prober.pods.items():
            state = states.get(pod.target.pod)
            if is_overdue and node in interrupted:
                self.untested[node] = obstacles.describe_expired_pods(self.ctx.cluster, node)
            elif not (state and state.healthy):
                self.untested[node] = pods.describe_untested_pod(
                    self.sandbox, node, state, "stopped"
                )

    def _discard_unreliable_results(self, prober: Prober) -> None:
        """Discard the failures that the test's own pods or a replaced DNS pod have caused."""

        def discard(is_affected: Callable[[Probe], bool]) -> None:
            for probes in (prober.results, prober.inconclusive):
                for probe in list(filter(is_affected, probes)):
                    del probes[probe]

        failed = [
            probe for probe, result in prober.results.items() if result.status is not Status.PASSED
        ]
        if not failed and not prober.inconclusive:
            return
        self._find_stopped_pods(prober)
        without_udp = set()
        for probe in targets.list_self_tests(prober.pods):
            reason = _explain_failed_self_test(prober, probe)
            if not reason or probe.source in self.untested:
                continue
            finding = _describe_unusable_image(self.ctx.cluster, probe, reason)
            if probe.kind is Kind.TCP:
                self.untested[probe.source] = finding
            else:
                without_udp.add(probe.source)
                self.findings.append(finding)
        discard(lambda probe: probe.source in self.untested)
        discard(lambda probe: probe.target in self.untested and probe.kind is not Kind.DNS)
        discard(lambda probe: probe.source in without_udp and probe.kind in UDP_KINDS)
        if any(probe.kind is Kind.DNS for probe in failed):
            current = {endpoint.pod for endpoint in self._objects.dns_endpoints.refresh()}
            discard(lambda probe: probe.kind is Kind.DNS and probe.pod not in current)

    def _describe_inconclusive(self, prober: Prober, probes: Sequence[Probe]) -> Iterator[Finding]:
        """Yield an UNKNOWN finding for each pod and each host on which probes could not run."""
        reasons = {
            (probe.source, probe.kind is Kind.HOST): prober.inconclusive[probe][-1]
            for probe in probes
        }
        for (node, is_host), reason in reasons.items():
            if not self._is_reported(node):
                continue
            origin = "the host network of" if is_host else "the pod on"
            cause = split_into_findings(reason)[0]
            yield Finding(
                f"probes from {origin} {node} could not run",
                where=node,
                code="network.ssh" if is_host else "network.exec",
                level=Level.UNKNOWN,
                details=[cause.observed, *cause.details],
                # The hint for a failed exec names the test pod, which is gone by then.
                hint=cause.hint if is_host else Diagnose(f"kubectl describe node {node}"),
                symptom_of=[f"network.blocked {node}"],
            )

    def _record(self, prober: Prober, inconclusive: Sequence[Probe]) -> None:
        """Record the matrix, and how much was tested."""
        matrix = build_matrix(
            self.nodes,
            prober.results,
            inconclusive,
            {node: finding.observed for node, finding in self.untested.items()},
            sampled=len(prober.pods) > self.ctx.limits.network_full_mesh,
        )
        self.ctx.facts[MATRIX] = msgspec.to_builtins(matrix)
        self.ctx.record(Measurement("nodes_tested", len(self.nodes) - len(self.untested)))
        self.ctx.record(Measurement("probes", len(prober.results)))


def _explain_failed_self_test(prober: Prober, probe: Probe) -> str:
    """Return why a pod failed to reach itself, or "" if it did or was not reached by the suite."""
    if result := prober.results.get(probe):
        return result.last_error if result.status is Status.FAILED else ""
    reason = prober.inconclusive.get(probe, [""])[-1]
    return reason if probe.source in prober.reports else ""


def _describe_unusable_image(cluster: Cluster, probe: Probe, reason: str) -> Finding:
    """Return the finding for a pod whose commands do not even work inside the pod."""
    subject = "UDP and DNS were" if probe.kind is Kind.UDP else "the network was"
    command = "nslookup" if probe.kind is Kind.UDP else "wget"
    return Finding(
        f"{subject} not tested on {probe.source}, because {command} does not work in its pod",
        where=probe.source,
        code="network.image",
        level=Level.UNKNOWN,
        details=[
            f"against the pod's own loopback address: {reason}",
            f"image {pods.get_image(cluster)}",
        ],
        hint=Fix("choose busybox 1.35 or later with --network-image=IMAGE or `images.network`"),
    )


def _describe_missing_login(node: str) -> Finding:
    """Return the finding for a node that the suite cannot log in to."""
    return Finding(
        f"the host network of {node} was not tested, because the node is not in the inventory",
        where=node,
        code="network.ssh",
        level=Level.UNKNOWN,
        hint=Fix("add the node to the inventory"),
    )


def _check_addresses(running: Collection[ProbePod]) -> Iterator[Finding]:
    """Yield a finding for each pod that shares or lacks an address. No probe would reveal that."""
    hint = Diagnose("kubectl get nodes -o custom-columns=NAME:.metadata.name,CIDR:.spec.podCIDRs")
    families = {family for pod in running for family in pod.addresses}
    owners: dict[str, str] = {}
    for pod in running:
        for family in families.difference(pod.addresses):
            yield Finding(
                f"the test pod on {pod.node} has no IPv{family} address, although others have",
                where=pod.node,
                code="network.address",
                details=[f"{SUSPECTED}the node has no IPv{family} pod range"],
                hint=hint,
            )
        for address in pod.addresses.values():
            if (owner := owners.setdefault(address, pod.node)) != pod.node:
                yield Finding(
                    f"the test pods on {owner} and {pod.node} both have the address {address}",
                    where=f"{owner}, {pod.node}",
                    code="network.address",
                    details=[f"{SUSPECTED}these nodes use the same pod range"],
                    hint=hint,
                )
