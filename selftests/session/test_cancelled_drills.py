"""An interrupt before a drill's fault leaves its earlier PASS, if nothing is left behind."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from rke2_acceptance.cluster.queries.milestones import ARMING, DISARMING, LOCKING
from rke2_acceptance.drills.locks import StopRequestedError
from rke2_acceptance.procedures.gates import get_gate
from rke2_acceptance.records.applylog.record import CANCELLED_FACT, REFUSED_FACT, LineKind
from rke2_acceptance.records.standing.decision import compute_standing
from rke2_acceptance.session.outcomes import GateAttempt, RunInterruptedError
from rke2_acceptance.session.run import Run
from selftests.records.applylog.log_builder import AT, LogBuilder

DRILL = get_gate("C.6")
STOPPED = {"call": StopRequestedError("interrupted")}
ARMED = [(ARMING, "sending"), (ARMING, "done"), (DISARMING, "sending")]


def is_kept(gate=DRILL, steps=(), errors=STOPPED, *, signal="SIGINT", lock_failure=None):
    story = LogBuilder().bind().decide(gate.id)
    for title, state in [(LOCKING, "sending"), *steps]:
        story.add(LineKind.STEP, gate=gate.id, step=title, state=state)
    run = SimpleNamespace(
        graph=story.log.build_graph(),
        ledger=SimpleNamespace(run="one", read=lambda: story.log),
        drills=SimpleNamespace(
            signal_handler=SimpleNamespace(received_signal=signal),
            release_lock=lambda: lock_failure,
        ),
        add_note=lambda _: None,
    )
    return Run._has_cancelled_cleanly(run, GateAttempt(gate, None, gate.id, AT, errors=errors))


def test_an_interrupt_before_the_fault_keeps_the_verdict():
    assert is_kept()
    assert is_kept(errors={"setup": RunInterruptedError("in the countdown")})
    assert is_kept(steps=[*ARMED, (DISARMING, "done")])


@pytest.mark.parametrize(
    "case",
    [
        {"steps": ARMED},
        {"steps": [*ARMED, ("stop RKE2", "sending"), (DISARMING, "done")]},
        {"lock_failure": "the lock was not released"},
        {"signal": None},
        {"errors": STOPPED | {"teardown": OSError()}},
        {"gate": get_gate("F6-2")},
        {"gate": replace(DRILL, code_digest="edited")},
    ],
)
def test_anything_else_replaces_the_verdict(case):
    assert not is_kept(**case)


@pytest.mark.parametrize("is_cancelled", [True, False])
def test_unlike_a_refusal_it_opens_nothing(is_cancelled):
    facts = {REFUSED_FACT: True, CANCELLED_FACT: is_cancelled}
    log = LogBuilder().accept().decide("C.6", "UNKNOWN", **facts).log
    assert compute_standing(log).is_complete is is_cancelled
