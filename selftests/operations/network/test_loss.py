"""Bursts find the node that loses packets, and pass on nodes that are only slow."""

import math
import random
from collections import Counter

import pytest

from rke2_acceptance.operations.network import loss, sampling
from rke2_acceptance.operations.network.busybox import PodReport
from rke2_acceptance.operations.network.diagnosis import diagnose
from rke2_acceptance.operations.network.evidence import Evidence
from rke2_acceptance.operations.network.findings import build_findings
from rke2_acceptance.operations.network.prober import Prober
from rke2_acceptance.operations.network.probes import Kind, Probe, ProbeResult


class SimulatedProber(Prober):
    """A prober whose pods count datagrams. `get_loss` returns the probability for one command."""

    def __init__(self, size, get_loss, per_command=300, silent=()):
        nodes = [f"n{number}" for number in range(size)]
        super().__init__(None, dict.fromkeys(nodes), None)
        for pair in sorted(sampling.choose_pairs(nodes, 20)):
            self.results[Probe(Kind.UDP, *pair)] = ProbeResult(("",))
        self.get_loss = get_loss
        self.per_command = per_command
        self.silent = silent
        self.sent = Counter()
        self.received = Counter()
        self.rng = random.Random(size)
        self.rounds = 0

    def send(self, probes, also_ask=()):
        self.rounds += 1
        for probe in probes:
            share = self.get_loss(probe)
            arrivals = sum(self.rng.random() >= share for _ in range(self.per_command))
            self.sent[probe.source] += self.per_command
            self.received[probe.target] += arrivals
        for node in {*also_ask, *(probe.source for probe in probes)}.difference(self.silent):
            self.reports[node] = PodReport(
                datagrams={4: self.received[node]}, sent={4: self.sent[node]}
            )

    def measure(self):
        loss.measure_loss(self)
        return summarize(self.results)


def summarize(results):
    findings = build_findings(diagnose(results), Evidence(results))
    return sorted(f"{finding.level} {finding.id}" for finding in findings)


def calculate_pass_probability(sent, share):
    """Return the probability that one burst passes if each datagram is lost independently."""
    return sum(
        math.comb(sent, lost) * share**lost * (1 - share) ** (sent - lost)
        for lost in range(sent)
        if not loss.is_lossy(sent, lost)
    )


def test_ten_percent_loss_is_missed_less_than_once_in_ten_thousand_runs():
    """Loss in one direction affects one path of the ring, and is missed if either burst passes."""
    worst = max(calculate_pass_probability(sent, 0.1) for sent in range(loss.MIN_DATAGRAMS, 700))
    assert loss.BURSTS_TO_FAIL * worst < 1 / 10_000


def test_half_a_percent_loss_fails_a_path_less_than_once_in_a_million_runs():
    worst = min(calculate_pass_probability(sent, 0.005) for sent in range(loss.MIN_DATAGRAMS, 700))
    assert (1 - worst) ** loss.BURSTS_TO_FAIL < 1e-6


@pytest.mark.parametrize("size", [3, 4, 6, 50])
@pytest.mark.parametrize("ends", [slice(1), slice(1, 2), slice(2)], ids=["out", "in", "both"])
def test_only_the_lossy_node_is_blamed(size, ends):
    prober = SimulatedProber(size, lambda probe: 0.1 * ("n1" in probe.pair[ends]))
    assert prober.measure() == ["FAIL network.loss n1"]


@pytest.mark.parametrize("size", [6, 50])
def test_two_lossy_nodes_are_both_named(size):
    prober = SimulatedProber(size, lambda probe: 0.1 * (probe.target in {"n1", "n4"}))
    assert prober.measure() == ["FAIL network.loss n1", "FAIL network.loss n4"]


def test_loss_between_the_only_two_nodes_fails():
    prober = SimulatedProber(2, lambda probe: 0.1 * (probe.target == "n1"))
    assert prober.measure() == ["FAIL network.loss n0, n1"]


@pytest.mark.parametrize("size", [3, 6, 100])
def test_loss_everywhere_blames_no_node_and_takes_few_rounds(size):
    prober = SimulatedProber(size, lambda _: 0.1)
    assert prober.measure() == ["FAIL network.loss cluster"]
    assert prober.rounds == (12 if size == 3 else 18)


@pytest.mark.parametrize(("size", "rounds"), [(1, 0), (2, 3), (6, 3), (100, 3)])
def test_the_rounds_of_a_healthy_cluster_do_not_grow(size, rounds):
    prober = SimulatedProber(size, lambda _: 0)
    assert prober.measure() == []
    assert prober.rounds == rounds


def test_one_brief_interruption_passes():
    shares = iter([0.5])
    assert SimulatedProber(3, lambda _: next(shares, 0)).measure() == []


def test_a_busy_pod_sends_until_its_burst_is_large_enough():
    prober = SimulatedProber(3, lambda _: 0, per_command=30)
    assert prober.measure() == []
    assert [result.sent for result in prober.results.values() if result.sent] == [270] * 3


@pytest.mark.parametrize("problem", [{"per_command": 1}, {"silent": ["n1"]}])
def test_a_burst_that_cannot_be_counted_neither_passes_nor_fails(problem):
    prober = SimulatedProber(2, lambda _: 0, **problem)
    assert prober.measure() == []
    assert len(prober.inconclusive.keys() - prober.results.keys()) == 2


def test_a_warning_about_loss_does_not_hide_a_broken_service():
    results = {
        Probe(Kind.TCP, "a", "b"): ProbeResult(("timed out", "") * 3),
        Probe(Kind.SERVICE, "a", "b"): ProbeResult(("timed out",) * 4),
    }
    assert summarize(results) == ["FAIL network.services a", "WARN network.loss a, b"]
