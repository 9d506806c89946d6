"""A card claims only what was measured. Real pods gave results of these shapes."""

from itertools import permutations

import pytest

from rke2_acceptance.common.findings.catalog import find_entry
from rke2_acceptance.operations.network.diagnosis import Symptom, diagnose
from rke2_acceptance.operations.network.evidence import Evidence
from rke2_acceptance.operations.network.findings import build_findings
from rke2_acceptance.operations.network.probes import Kind, Probe, ProbeResult

NODES = ("a", "b", "c", "d")
PASSED = ProbeResult(("",))
FAILED = ProbeResult(("timed out",))


def describe(results, **evidence):
    (finding,) = build_findings(diagnose(results), Evidence(results, **evidence))
    return "\n".join((finding.headline, *finding.details, *finding.fix))


@pytest.mark.parametrize("was_asked", [True, False])
def test_the_other_direction_works_only_if_it_was_tried(was_asked):
    results = {
        Probe(kind, source, target): FAILED if target == "d" else PASSED
        for source, target in permutations(NODES, 2)
        for kind in (Kind.TCP, Kind.UDP)
        if was_asked or source != "d"
    }
    text = describe(results, host_answers={("a", "d"): was_asked})
    assert ("the other direction work" in text) is was_asked
    assert ("d is down" in text) is not was_asked


@pytest.mark.parametrize("has_pod", [True, False])
def test_a_dns_service_without_pods_is_not_blamed_on_a_firewall(has_pod):
    results = {Probe(Kind.RESOLVER, node): FAILED for node in NODES}
    if has_pod:
        results |= {Probe(Kind.DNS, node, "a", pod="coredns"): PASSED for node in NODES}
    text = describe(results)
    assert ("a rule blocks UDP 53" in text) is has_pod
    assert ("there was no pod to query" in text) is not has_pod


def test_every_symptom_has_a_repair():
    assert all(find_entry(f"network.{symptom}") for symptom in Symptom)
