"""Tests of the faults and of the results that are expected under each."""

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
from rke2_acceptance.procedures.gates import Phase, list_phase_gates


def _fault(calls, *, fails=False):
    def inject():
        calls.append("broken")
        if fails:
            raise LabError("half way")

    return Fault("sample", "for the tests", inject, calls.append, lambda: "before")


@pytest.fixture
def up(state):
    """Save the state of a lab that is up at phase C."""
    dirs.make_private_dir(state)
    lab.LabState(topology.Phase.C, "layers", CertificatePair("certificate", "key")).save()


def test_names_are_unique_and_every_fault_has_an_expectation():
    names = [fault.name for fault in FAULTS]
    assert len(names) == len(set(names))
    assert set(names) == set(EXPECTATIONS_BY_FAULT)


def test_every_fault_expects_a_failure():
    for name, expectations in EXPECTATIONS_BY_FAULT.items():
        for expectation in expectations:
            green = {"PASS", "ATTESTED"}
            red = [gate for gate, allowed in expectation.gates.items() if not green & allowed]
            # When tools are missing, the suite falls back to others and still passes.
            assert bool(red or expectation.expected_texts) is (name != "tools-missing")
            assert (0 in expectation.exit_codes) is (name == "tools-missing")
            assert all(
                not green & verdicts or verdicts <= green for verdicts in expectation.gates.values()
            )


def test_attested_gates_match_the_attest_options():
    arguments = (
        *EXPECTED_WHEN_HEALTHY.selection,
        *CEPH_ROUTING_SELECTION,
        *build_f0_expectation("ab" * 32).selection,
    )
    attested = [
        argument.split("=")[1] for argument in arguments if argument.startswith("--attest=")
    ]
    assert sorted(attested) == sorted(ATTESTED_GATES)


@pytest.mark.usefixtures("up")
def test_a_fault_is_active_until_undone_with_its_saved_state():
    calls = []
    fault = _fault(calls)
    assert not fault.is_active
    fault.activate()
    assert fault.is_active
    with pytest.raises(LabError, match="undo sample"):
        fault.activate()
    fault.deactivate()
    fault.deactivate()
    assert calls == ["broken", "before"]


@pytest.mark.usefixtures("up")
def test_a_partly_injected_fault_can_be_undone():
    calls = []
    fault = _fault(calls, fails=True)
    with pytest.raises(LabError, match="half way"):
        fault.activate()
    fault.deactivate()
    assert calls == ["broken", "before"]


def test_nothing_is_broken_without_a_lab():
    calls = []
    with pytest.raises(LabError, match="not up"):
        _fault(calls).activate()
    assert calls == []


def test_nothing_is_broken_before_phase_c(state):
    dirs.make_private_dir(state)
    lab.LabState(topology.Phase.B, "layers", CertificatePair("certificate", "key")).save()
    with pytest.raises(LabError, match="--phase c"):
        _fault([]).activate()


@pytest.mark.usefixtures("up")
def test_a_fault_of_workers_needs_workers():
    calls = []
    fault = dataclasses.replace(_fault(calls), phase=topology.Phase.D)
    with pytest.raises(LabError, match="--phase d"):
        fault.activate()
    dataclasses.replace(lab.LabState.load(), phase=topology.Phase.D).save()
    fault.activate()
    assert calls == ["broken"]


def test_an_unknown_fault_name_lists_the_known_ones():
    with pytest.raises(LabError, match="keepalived-killed"):
        faults.get_fault("nonsense")


_SAMPLE = Expectation(
    "sample",
    ("-m", "gate_c"),
    {"C.3": frozenset({"FAIL"}), "C.1": frozenset({"FAIL", "UNKNOWN"})},
    expected_texts=("SHA256:",),
)
_GOOD = {"C.1": "UNKNOWN", "C.3[rke-cp01]": "FAIL", "C.3[rke-cp02]": "FAIL", "C.4": "PASS"}


def test_a_matching_run_has_no_problems():
    assert _SAMPLE.check_run_matches(1, _GOOD, "key SHA256:abc") == []


@pytest.mark.parametrize(
    ("status", "verdicts", "output", "expected_problem"),
    [
        (0, _GOOD, "SHA256:", "exit 0"),
        (1, {**_GOOD, "C.3[rke-cp02]": "PASS"}, "SHA256:", r"C\.3\[rke-cp02\] is PASS"),
        (1, {"C.1": "FAIL"}, "SHA256:", r"C\.3 has no verdict"),
        (1, _GOOD, "", "the output lacks"),
        (1, _GOOD, "SHA256: Traceback (most recent call last):", "traceback"),
    ],
)
def test_each_mismatch_is_reported(status, verdicts, output, expected_problem):
    problems = _SAMPLE.check_run_matches(status, verdicts, output)
    assert len(problems) == 1
    with pytest.raises(AssertionError, match=expected_problem):
        raise AssertionError(problems[0])


def test_an_expectation_can_name_a_phase():
    expectation = Expectation("all", ("-m", "gate_b"), {"B": frozenset({"PASS"})})
    verdicts = {"B.1": "PASS", "B.2": "FAIL", "C.1": "FAIL"}
    assert expectation.check_run_matches(1, verdicts, "") == ["B.2 is FAIL, expected PASS"]


def test_healthy_expectations_cover_every_gate_of_phase_0():
    for expectation in (EXPECTED_BEFORE_PHASE_B, EXPECTED_WHEN_HEALTHY):
        ids = {gate.id for gate in list_phase_gates(Phase.ZERO)}
        assert ids == {gate for gate in expectation.gates if gate.startswith("0.")}
        assert expectation.exit_codes == {0}


def test_an_expectation_can_name_all_gates():
    expectation = Expectation("all", ("-m", "gate_b"), {ALL_GATES: frozenset({"UNKNOWN"})})
    assert expectation.check_run_matches(1, {"B.1": "UNKNOWN", "B.2": "UNKNOWN"}, "") == []
    assert expectation.check_run_matches(1, {"B.1": "UNKNOWN", "B.2": "PASS"}, "") == [
        "B.2 is PASS, expected UNKNOWN"
    ]
