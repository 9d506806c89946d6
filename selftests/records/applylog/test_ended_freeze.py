"""After a FREEZE has ended, the drill's failure stays in the log, and `status` leads on."""

import pytest

from rke2_acceptance.cluster.queries.milestones import INSPECTED_AFTERWARDS, LOCKING, RESET
from rke2_acceptance.procedures.gates import GATES, get_gate
from rke2_acceptance.records.applylog.record import LineKind
from rke2_acceptance.records.report.console import format_status_lines
from selftests.records.applylog.log_builder import (
    AT,
    IDENTITY,
    NODES,
    build_record,
    get_passing_verdict,
    list_record_keys,
)


def freeze(story):
    """Add the lines of a restore drill that fails after its reset was sent."""
    story.add(LineKind.STEP, gate="F6-3", step=LOCKING, state="done")
    story.add(LineKind.STEP, gate="F6-3", step=RESET, state="sending", host="rke-cp01", stales=True)
    found = {"findings": [{"seen": "the reset timed out"}, {"seen": "servers refuse to start"}]}
    record = build_record("F6-3", "FAIL", "FROZEN, touch nothing, do NOT retry", found=found)
    return story.add(LineKind.GATE, identity=IDENTITY, **record.to_fields())


def format_status(story):
    return "\n".join(format_status_lines(story.log, AT, show_all=True))


@pytest.mark.parametrize(
    ("kind", "fields"),
    [
        (LineKind.LATCH, {"state": "cleared", "whole": True}),
        (
            LineKind.STEP,
            {"step": INSPECTED_AFTERWARDS, "gate": "F6-3", "of": "one", "state": "done"},
        ),
    ],
)
def test_restore_test_is_due_again_only_once_the_servers_have_recovered(story, kind, fields):
    story.add(LineKind.RUN_START, nodes=NODES)
    for gate in GATES[: GATES.index(get_gate("F6-3"))]:
        for key in list_record_keys(gate):
            story.decide(key, get_passing_verdict(gate))
    freeze(story).add(LineKind.RUN_END, status=1)
    story.add(LineKind.LATCH, run="two", state="cleared", whole=False)
    assert "next: touch nothing" in format_status(story)
    assert "-m destructive" not in format_status(story)

    status = format_status(story.add(kind, run="three", **fields))
    assert "touch nothing" not in status.lower()
    assert "refuse to start" not in status
    assert "the reset timed out" in status
    assert "the lead decides" in status
    assert status.endswith("-m destructive --authorize=NAME")
    story.decide("F6-3", "ATTESTED", adopted={"result": "passed"})
    assert story.log.current.records["F6-3"].verdict == "FAIL"
