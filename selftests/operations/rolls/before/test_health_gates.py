"""Health stops a roll unless its failures are accepted, and some can never be accepted."""

import re
import shlex
from dataclasses import replace
from datetime import UTC, date, datetime

import pytest

from rke2_acceptance.cluster.inventory.cluster import Waiver
from rke2_acceptance.cluster.inventory.health_checks import CHECKS
from rke2_acceptance.cluster.queries.findings import Finding
from rke2_acceptance.common.findings.verdicts import CheckFailedError, Verdict
from rke2_acceptance.lab.cluster.nodes import mark_node_unreachable
from rke2_acceptance.procedures.rolls.events import EventType, RollKind
from rke2_acceptance.records.applylog.record import GateRecord, LineKind
from rke2_acceptance.session.rolls.health import _find_acceptance, require_no_new_failures
from selftests.operations.health.harness import fault, merge, reply
from selftests.operations.rolls.harness import TARGET

EVERYTHING = {check.id: "in a hurry" for check in CHECKS}


def find_problem(lab, step="before"):
    """Return the message of the step's health gate, or an empty string if it passes."""
    gate = f"{step}.health"
    result = lab.run_step(step, gates=[gate], limits={"roll_node": 600.0})
    assert gate in result.verdicts
    return result.failures.get(gate, "")


def accept_as_printed(message):
    options = re.findall(r"--accept='[^']*'", message)
    return dict(shlex.split(o)[0].removeprefix("--accept=").split(": ") for o in options)


@pytest.mark.parametrize(
    ("name", "is_accepted"),
    [
        *((name, True) for name in ("H17", "h17", "pods", "H17.crash-loop", "pods=shop/web")),
        ("H17=shop/*", True),
        *((name, False) for name in ("H1", "H17.restarts", "H17=shop/api", "H17=", "before.disk")),
    ],
)
def test_a_failure_is_accepted_by_id_name_or_code(name, is_accepted):
    reason = _find_acceptance(Finding("", code="H17.crash-loop", where="shop/web"), {name: "known"})
    assert reason == ("known" if is_accepted else None)


@pytest.mark.thorough
def test_an_accepted_failure_passes_both_steps_but_a_new_one_fails_after(lab):
    lab.apply(fault("server-disabled", node="rke-cp02"))
    accepted = accept_as_printed(find_problem(lab))
    assert accepted == {"H13.disabled=rke-cp02": "REASON"}
    lab.open_roll(gates=["before.health"], accepted={"H13": "known"})
    assert lab.roll.facts["versions"]["rke-cp01"] == "v1.36.3+rke2r1"
    lab.apply(fault("node-upgraded", version=TARGET))
    assert find_problem(lab, "after") == ""
    lab.apply(fault("server-disabled", node="rke-cp03"))
    # Resuming the roll does not turn the new failure into a known one.
    lab.record(EventType.NODE_PASSED, "rke-cp01")
    lab.record(EventType.BEFORE_PASSED, facts=lab.run_step("before", gates=["before.health"]).saved)
    assert list(accept_as_printed(find_problem(lab, "after"))) == ["H13.disabled=rke-cp03"]


@pytest.mark.thorough
@pytest.mark.parametrize(
    "changes",
    [
        [fault("etcd-alarm")],
        [fault("etcd-quorum-lost")],
        [fault("etcd-alarm", alarm="CORRUPT")],
        [fault("host-down", host=host) for host in ("rke-cp02", "rke-cp03")],
    ],
)
def test_alarms_and_lost_quorum_are_neither_accepted_nor_waived(lab, changes):
    waivers = tuple(Waiver(check, "*", "someone", date.max) for check in EVERYTHING)
    lab.cluster = replace(lab.cluster, waivers=waivers)
    lab.create_roll(accepted=EVERYTHING)
    lab.apply(*changes)
    message = find_problem(lab)
    assert "cannot be accepted" in message
    assert "--accept" not in message


@pytest.mark.thorough
def test_only_an_upgrade_may_start_on_mixed_versions(lab):
    lab.apply(fault("node-upgraded", version=TARGET, node="rke-cp01"))
    assert find_problem(lab) == ""
    lab.create_roll(RollKind.RESTART)
    assert "H15.mixed" in find_problem(lab)


@pytest.mark.thorough
@pytest.mark.extended
def test_what_a_roll_repairs_does_not_block_it_but_must_be_gone_afterwards(lab):
    lab.apply(fault("certificates-end"))
    assert "H1.expiry" in find_problem(lab)
    lab.open_roll(RollKind.CERTIFICATES, gates=["before.health"])
    assert "H1.expiry" in find_problem(lab, "after")


@pytest.mark.thorough
def test_a_dead_node_blocks_every_roll_but_its_replacement(lab):
    lab.apply(
        fault("host-down", host="rke-platform02"),
        lambda world: mark_node_unreachable(world, world.objects, "rke-platform02"),
    )
    problem = find_problem(lab)
    assert "to go on without this node, add --skip" in problem
    assert ".unknown=" not in problem
    lab.create_roll(accepted={f"{check.id}=*": "known" for check in CHECKS})
    assert find_problem(lab) == ""
    lab.create_roll(RollKind.REPLACE, nodes=["rke-platform02"])
    assert find_problem(lab) == ""


@pytest.mark.thorough
def test_a_wrong_clock_of_the_workstation_only_warns_but_that_of_a_node_fails(lab):
    def list_levels():
        findings = lab.build_context().check_health("H12", excuse_roll=True)
        return {finding.where: finding.level for finding in findings}

    lab.open_roll()
    lab.apply(*(fault("clock-skew", host=node.name, seconds=-300) for node in lab.cluster.nodes))
    lab.apply(*(reply(node.name, "NTPSynchronized", "yes") for node in lab.cluster.nodes))
    assert set(list_levels().values()) == {"WARN"}
    lab.apply(fault("clock-skew", host="rke-platform01", seconds=100))
    assert list_levels()["rke-platform01"] == "FAIL"


@pytest.mark.thorough
@pytest.mark.extended
def test_a_resumed_before_excuses_the_reserved_node(lab):
    lab.open_roll(gates=["before.health"])
    lab.apply(fault("server-stopped", node="rke-cp03"))
    assert "rke-cp03" in find_problem(lab)
    lab.record(EventType.RESERVED, "rke-cp03")
    assert find_problem(lab) == ""


@pytest.mark.thorough
def test_an_open_undo_cannot_be_accepted(lab):
    lab.create_roll(accepted=EVERYTHING)
    lab.apply(fault("latch-set"))
    assert "set the latch" in find_problem(lab)
    undo = GateRecord("W-1.undo", None, Verdict.FAIL, "still cordoned", datetime.now(UTC), 0.0)
    lab.ledger.append(LineKind.GATE, identity=None, **undo.to_fields())
    assert "the undo W-1.undo is still open" in find_problem(lab)


@pytest.mark.thorough
def test_the_old_version_in_the_inventory_is_only_a_note(lab):
    lab.cluster = replace(lab.cluster, versions=lab.cluster.versions | {"rke2": "v1.36.3+rke2r1"})
    lab.apply(fault("node-upgraded", version=TARGET))
    lab.record(EventType.OPENED)
    notes = []
    require_no_new_failures(replace(lab.build_context(), note=notes.append))
    assert f"`rke2: {TARGET}`" in notes[0]


@pytest.mark.thorough
def test_a_roll_calls_a_health_check_for_one_node_or_for_the_cluster(lab):
    first, second = lab.cluster.nodes[:2]
    context = lab.build_context()
    assert context.check_health("H13", "H16") == []
    lab.apply(merge("Node", {"spec": {"unschedulable": True}}, name=second.name))
    everywhere = context.check_health("H13", "H16")
    assert [finding.id for finding in everywhere] == [f"H16.cordoned {second.name}"]
    assert context.check_health("H13", "H16", node=second) == everywhere
    assert context.check_health("H13", "H16", node=first) == []
    with pytest.raises(CheckFailedError, match="cordoned"):
        context.require(lambda roll: roll.check_health("H16", node=second))


@pytest.mark.thorough
def test_the_guard_of_a_restore_from_another_log_cannot_be_accepted(lab):
    lab.apply(fault("restore-guard"))
    result = lab.run_step("before", gates=["before.health"], accepted=EVERYTHING)
    assert "start guard of a restore" in result.failures["before.health"]
