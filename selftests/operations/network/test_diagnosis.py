"""The diagnosis finds the smallest cause in simulated results, for full meshes and for samples."""

import random
from dataclasses import dataclass

import pytest

from rke2_acceptance.operations.network import sampling, targets
from rke2_acceptance.operations.network.diagnosis import Direction, Scope, Symptom, diagnose
from rke2_acceptance.operations.network.evidence import Evidence
from rke2_acceptance.operations.network.findings import build_findings
from rke2_acceptance.operations.network.hosts import Backend, HostNetwork
from rke2_acceptance.operations.network.pods import DnsEndpoint, ProbePod
from rke2_acceptance.operations.network.policies import Policy
from rke2_acceptance.operations.network.probes import UDP_KINDS, Kind, ProbeResult, Status

PASSED = ProbeResult(("",))
FAILED = ProbeResult(("timed out",) * 4)
LOSSY = ProbeResult(("timed out", "") * 3)
SIZES = (3, 4, 6, 20, 21, 50)
seeds = pytest.mark.parametrize("seed", range(12))


@dataclass
class Simulation:
    """A cluster whose faults are functions that return the result of a probe that they affect."""

    nodes: list
    dns_nodes: list
    families: tuple = (4,)

    def measure(self, *faults):
        """Choose and run the probes as the real test does."""
        addresses = {4: "10.42.0.{}", 6: "fd00::{}"}
        pods = {
            node: ProbePod(node, None, {f: addresses[f].format(n) for f in self.families})
            for n, node in enumerate(self.nodes)
        }
        endpoints = [
            DnsEndpoint(f"dns-{n}", node, f"10.42.1.{n}", 53)
            for n, node in enumerate(self.dns_nodes)
        ]
        services = {node: pods[node].addresses for node in self.nodes[:2]}
        results = {}

        def run(probes):
            for probe in probes:
                results[probe] = next(filter(None, (fault(probe) for fault in faults)), PASSED)

        pairs = sampling.choose_pairs(self.nodes, 20)
        run(targets.list_path_probes(pods, pairs, self.nodes))
        run(targets.list_service_probes(pods, services, {4: "10.43.0.1"}))
        run(targets.list_dns_probes(pods, endpoints, 4))
        for _ in range(2):
            further = sampling.choose_further_pairs(self.nodes, results)
            run(targets.list_path_probes(pods, further, self.nodes))
        return results

    def explain(self, *faults):
        """Return the symptom and the blamed nodes of each explanation."""
        explanations = diagnose(self.measure(*faults))
        return {(item.symptom, frozenset({*item.nodes, *item.others})) for item in explanations}


def simulate(seed, sizes=SIZES, **options):
    rng = random.Random(seed)
    nodes = [f"node-{number:03}" for number in range(sizes[seed % len(sizes)])]
    return Simulation(nodes, rng.choices(nodes, k=2), **options), rng


def crosses(probe, node):
    return node in probe.pair and probe.target not in {"", probe.source}


def cut_off(node):
    """Fail whatever crosses the overlay at the node, and lookups, which may use a DNS pod there."""
    return lambda p: (
        FAILED if crosses(p, node) or (p.kind, p.source) == (Kind.RESOLVER, node) else None
    )


def cut_between(left, right):
    def fault(probe):
        is_cut = any(
            probe.source in a and probe.target in b for a, b in ((left, right), (right, left))
        )
        return FAILED if is_cut else None

    return fault


def drop(kinds, node):
    return lambda probe: FAILED if probe.kind in kinds and node in probe.pair else None


TCP_KINDS = set(Kind) - UDP_KINDS
NODE_FAULTS = {
    Symptom.BLOCKED: cut_off,
    Symptom.TCP: lambda node: drop(TCP_KINDS, node),
    Symptom.UDP: lambda node: drop(UDP_KINDS, node),
    Symptom.MTU: lambda node: (
        lambda p: FAILED if (p.kind, p.source) == (Kind.LARGE, node) else None
    ),
    Symptom.HOST: lambda node: (
        lambda p: FAILED if (p.kind, p.source) == (Kind.HOST, node) else None
    ),
    Symptom.LOSS: lambda node: (
        lambda p: LOSSY if p.kind in UDP_KINDS and crosses(p, node) else None
    ),
    Symptom.SERVICES: lambda node: (
        lambda p: (
            FAILED
            if p.source == node and p.kind in {Kind.SERVICE, Kind.API, Kind.RESOLVER}
            else None
        )
    ),
}


@seeds
def test_a_healthy_cluster_has_no_explanation(seed):
    assert simulate(seed)[0].explain() == set()


@seeds
def test_each_fault_of_one_node_blames_only_that_node(seed):
    cluster, rng = simulate(seed)
    for symptom, fault in NODE_FAULTS.items():
        node = rng.choice(cluster.nodes)
        assert cluster.explain(fault(node)) == {(symptom, frozenset([node]))}


@pytest.mark.thorough
@seeds
def test_two_faults_on_different_nodes_are_both_found(seed):
    cluster, rng = simulate(seed, (5, 6, 20, 50))
    first, second = rng.sample(cluster.nodes, 2)
    for symptom in (Symptom.BLOCKED, Symptom.TCP, Symptom.MTU, Symptom.LOSS):
        assert cluster.explain(cut_off(first), NODE_FAULTS[symptom](second)) == {
            (Symptom.BLOCKED, frozenset([first])),
            (symptom, frozenset([second])),
        }


@seeds
def test_one_broken_pair_blames_neither_node_alone(seed):
    cluster, rng = simulate(seed)
    left, right = rng.choice(sorted(sampling.choose_pairs(cluster.nodes, 20)))
    (explanation,) = diagnose(cluster.measure(cut_between([left], [right])))
    assert explanation.scope is Scope.BETWEEN
    assert {*explanation.nodes, *explanation.others} == {left, right}


@seeds
def test_two_subnets_are_one_explanation(seed):
    cluster, rng = simulate(seed, (4, 6, 20, 30, 60, 100))
    small = set(rng.sample(cluster.nodes, rng.randint(2, len(cluster.nodes) // 2)))
    large = set(cluster.nodes) - small
    (explanation,) = diagnose(cluster.measure(cut_between(small, large)))
    assert (explanation.symptom, explanation.scope) == (Symptom.BLOCKED, Scope.BETWEEN)
    sides = [set(explanation.nodes), set(explanation.others)]
    assert sides[0] in (small, large)
    assert sides[0].isdisjoint(sides[1])


def test_a_suspect_whose_sampled_peers_all_fail_is_cleared_by_further_peers():
    cluster, _ = simulate(0, (50,))
    node = cluster.nodes[7]
    peers = {
        target for source, target in sampling.choose_pairs(cluster.nodes, 20) if source == node
    }
    (explanation,) = diagnose(cluster.measure(cut_between([node], peers)))
    assert (explanation.scope, explanation.nodes) == (Scope.BETWEEN, (node,))
    assert set(explanation.others) == peers


def test_with_two_nodes_both_are_named():
    cluster, _ = simulate(0, (2,))
    assert cluster.explain(cut_off("node-001")) == {(Symptom.BLOCKED, frozenset(cluster.nodes))}


def test_a_network_that_is_broken_everywhere_blames_no_node():
    cluster, _ = simulate(0, (6,))
    (explanation,) = diagnose(cluster.measure(*map(cut_off, cluster.nodes)))
    assert explanation.scope is Scope.EVERYWHERE


def test_a_node_that_only_accepts_no_connections_has_a_direction():
    cluster, _ = simulate(0, (6,))
    results = cluster.measure(lambda p: FAILED if p.target == "node-003" != p.source else None)
    (explanation,) = diagnose(results)
    assert (explanation.nodes, explanation.direction) == (("node-003",), Direction.INBOUND)


@seeds
def test_a_silent_dns_pod_accounts_for_the_lookups_that_fail_at_random(seed):
    cluster, rng = simulate(seed)

    def fault(probe):
        if probe.kind is Kind.RESOLVER:
            return rng.choice([PASSED, LOSSY, FAILED])
        return FAILED if probe.pod == "dns-1" else None

    assert cluster.explain(fault) == {(Symptom.DNS_POD, frozenset(cluster.dns_nodes[1:]))}


def test_a_fault_of_one_family_says_so_and_one_of_both_is_one_finding():
    cluster, _ = simulate(0, (6,), families=(4, 6))
    both = cut_off("node-004")
    for fault, is_limited in ((both, False), (lambda p: p.family == 6 and both(p), True)):
        results = cluster.measure(fault)
        (finding,) = build_findings(diagnose(results), Evidence(results))
        assert finding.observed.endswith("(IPv6 only)") is is_limited


@pytest.mark.parametrize("seed", range(40))
def test_any_failure_gives_a_finding_and_the_order_of_results_does_not_matter(seed):
    cluster, rng = simulate(seed, (1, 2, 3, 6))
    share = rng.choice([0.01, 0.05, 0.5, 0.95])
    results = cluster.measure(lambda _: rng.random() < share and rng.choice([FAILED, LOSSY]))
    explanations = diagnose(results)
    has_problem = any(result.status is not Status.PASSED for result in results.values())
    assert bool(build_findings(explanations, Evidence(results))) is has_problem
    shuffled = dict(rng.sample(list(results.items()), len(results)))
    assert set(diagnose(shuffled)) == set(explanations)


@pytest.mark.parametrize("size", [21, 22, 100, 1000])
def test_a_sample_tests_every_node_in_both_directions_at_a_linear_cost(size):
    nodes = [str(number) for number in range(size)]
    pairs = sampling.choose_pairs(nodes, 20)
    assert {source for source, _ in pairs} == {target for _, target in pairs} == set(nodes)
    assert len(pairs) == 4 * size
    assert len(sampling.find_connected_groups(nodes, pairs)) == 1


@pytest.mark.parametrize(
    ("backend", "advice"),
    [
        (Backend("VXLAN", 4789, 50, "vxlan.calico"), "UDP 4789 (VXLAN on vxlan.calico)"),
        (Backend("WireGuard", 51820, 60, "flannel-wg"), "wg show"),
        (Backend("IP-in-IP", None, 20, "tunl0"), "IP protocol 4"),
        (Backend(), "routes to the pod ranges are missing"),
    ],
)
def test_the_advice_fits_the_backend_of_the_blamed_node(backend, advice):
    results = simulate(0, (6,))[0].measure(cut_off("node-004"))
    evidence = Evidence(
        results, Backend("VXLAN", 8472, 50), hosts={"node-004": HostNetwork(backend)}
    )
    (finding,) = build_findings(diagnose(results), evidence)
    assert advice in finding
    assert "8472" not in finding


@pytest.mark.parametrize(("is_per_node", "level"), [(False, "FAIL"), (True, "UNKNOWN")])
def test_only_a_policy_about_nodes_can_account_for_one_broken_node(is_per_node, level):
    results = simulate(0, (6,))[0].measure(cut_off("node-004"))
    policy = Policy("GlobalNetworkPolicy", "hosts", "globalnetworkpolicies", is_per_node)
    (finding,) = build_findings(diagnose(results), Evidence(results, policies=[policy]))
    assert finding.level == level


@pytest.mark.parametrize(
    ("errors", "status"),
    [("", "passed"), ("x,,,", "passed"), ("x,x,x,x", "failed"), ("x,,x,,x,", "lossy")],
)
def test_failures_before_the_first_success_are_not_loss(errors, status):
    assert ProbeResult(tuple(errors.split(","))).status == status
