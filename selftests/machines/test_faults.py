"""Faults and what is expected of the suite under each."""

import dataclasses

import pytest

from machines import dirs, faults, lab, topology
from machines.errors import LabError
from machines.expectation import ALL_GATES, Expectation
from machines.expectations import (
    ATTESTED_GATES,
    CEPH_ROUTING_SELECTION,
    EXPECTATIONS_BY_FAULT,
    EXPECTED_BEFORE_PHASE_B,
    EXPECTED_WHEN_HEALTHY,
    build_f0_expectation,
)
from machines.fault import Fault
from machines.faults import FAULTS
from machines.pki import CertificatePair
from rke2_acceptance.gates import Phase, list_phase_gates


def _fault(done, *, fails=False):
    def inject():
        done.append("broken")
        if fails:
            raise LabError("half way")

    return Fault("sample", "for the tests", inject, done.append, lambda: "before")


@pytest.fixture
def up(state):
    """A lab that counts as up at phase c."""
    dirs.make_private_dir(state)
    lab.LabState(topology.Phase.C, "layers", CertificatePair("certificate", "key")).save()


def test_names_are_unique_and_every_fault_has_an_expectation():
    names = [fault.name for fault in FAULTS]
    assert len(names) == len(set(names))
    assert set(names) == set(EXPECTATIONS_BY_FAULT)


def test_every_expectation_names_what_is_not_green():
    for name, expectations in EXPECTATIONS_BY_FAULT.items():
        for expectation in expectations:
            green = {"PASS", "ATTESTED"}
            red = [gate for gate, allowed in expectation.gates.items() if not green & allowed]
            # Where tools are missing, others tell the same.
            assert bool(red or expectation.expected_texts) is (name != "tools-missing")
            assert (0 in expectation.exit_codes) is (name == "tools-missing")
            assert all(not green & seen or seen <= green for seen in expectation.gates.values())


def test_what_is_stated_is_what_the_runs_state():
    arguments = (
        *EXPECTED_WHEN_HEALTHY.selection,
        *CEPH_ROUTING_SELECTION,
        *build_f0_expectation("ab" * 32).selection,
    )
    stated = [each.split("=")[1] for each in arguments if each.startswith("--attest=")]
    assert sorted(stated) == sorted(ATTESTED_GATES)


@pytest.mark.usefixtures("up")
def test_a_fault_is_in_force_until_mended_with_what_was_remembered():
    done = []
    fault = _fault(done)
    assert not fault.is_active
    fault.activate()
    assert fault.is_active
    with pytest.raises(LabError, match="mend sample"):
        fault.activate()
    fault.deactivate()
    fault.deactivate()
    assert done == ["broken", "before"]


@pytest.mark.usefixtures("up")
def test_a_fault_that_broke_half_way_can_be_mended():
    done = []
    fault = _fault(done, fails=True)
    with pytest.raises(LabError, match="half way"):
        fault.activate()
    fault.deactivate()
    assert done == ["broken", "before"]


def test_nothing_is_broken_without_a_lab():
    done = []
    with pytest.raises(LabError, match="not up"):
        _fault(done).activate()
    assert done == []


def test_nothing_is_broken_before_phase_c(state):
    dirs.make_private_dir(state)
    lab.LabState(topology.Phase.B, "layers", CertificatePair("certificate", "key")).save()
    with pytest.raises(LabError, match="--phase c"):
        _fault([]).activate()


@pytest.mark.usefixtures("up")
def test_a_fault_of_workers_needs_workers():
    done = []
    fault = dataclasses.replace(_fault(done), phase=topology.Phase.D)
    with pytest.raises(LabError, match="--phase d"):
        fault.activate()
    dataclasses.replace(lab.LabState.load(), phase=topology.Phase.D).save()
    fault.activate()
    assert done == ["broken"]


def test_an_unknown_fault_is_answered_with_the_known_ones():
    with pytest.raises(LabError, match="keepalived-killed"):
        faults.get_fault("nonsense")


_SAMPLE = Expectation(
    "sample",
    ("-m", "gate_c"),
    {"C.3": frozenset({"FAIL"}), "C.1": frozenset({"FAIL", "UNKNOWN"})},
    expected_texts=("SHA256:",),
)
_GOOD = {"C.1": "UNKNOWN", "C.3[rke-cp01]": "FAIL", "C.3[rke-cp02]": "FAIL", "C.4": "PASS"}


def test_an_expectation_met_has_no_complaint():
    assert _SAMPLE.check_run_matches(1, _GOOD, "key SHA256:abc") == []


@pytest.mark.parametrize(
    ("status", "verdicts", "output", "complaint"),
    [
        (0, _GOOD, "SHA256:", "exit 0"),
        (1, {**_GOOD, "C.3[rke-cp02]": "PASS"}, "SHA256:", r"C\.3\[rke-cp02\] is PASS"),
        (1, {"C.1": "FAIL"}, "SHA256:", r"C\.3 has no verdict"),
        (1, _GOOD, "", "nothing says"),
        (1, _GOOD, "SHA256: Traceback (most recent call last):", "traceback"),
    ],
)
def test_whatever_is_not_as_expected_is_said(status, verdicts, output, complaint):
    found = _SAMPLE.check_run_matches(status, verdicts, output)
    assert len(found) == 1
    with pytest.raises(AssertionError, match=complaint):
        raise AssertionError(found[0])


def test_a_phase_can_be_meant():
    expectation = Expectation("all", ("-m", "gate_b"), {"B": frozenset({"PASS"})})
    seen = {"B.1": "PASS", "B.2": "FAIL", "C.1": "FAIL"}
    assert expectation.check_run_matches(1, seen, "") == ["B.2 is FAIL, expected PASS"]


def test_what_is_healthy_leaves_no_gate_of_phase_0_out():
    for expectation in (EXPECTED_BEFORE_PHASE_B, EXPECTED_WHEN_HEALTHY):
        ids = {gate.id for gate in list_phase_gates(Phase.ZERO)}
        assert ids == {gate for gate in expectation.gates if gate.startswith("0.")}
        assert expectation.exit_codes == {0}


def test_every_gate_can_be_meant():
    expectation = Expectation("all", ("-m", "gate_b"), {ALL_GATES: frozenset({"UNKNOWN"})})
    assert expectation.check_run_matches(1, {"B.1": "UNKNOWN", "B.2": "UNKNOWN"}, "") == []
    assert expectation.check_run_matches(1, {"B.1": "UNKNOWN", "B.2": "PASS"}, "") == [
        "B.2 is PASS, expected UNKNOWN"
    ]
