"""Tests of the gates that apply to a cluster, and of how the others are reported."""

import random
from dataclasses import replace

import pytest

from rke2_acceptance.cli import catalog
from rke2_acceptance.cluster.inventory.health_checks import CHECKS
from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.procedures.gates import GATES, Phase, build_graph, select_procedure
from rke2_acceptance.procedures.model.procedure import ALL_PARTS
from rke2_acceptance.records.applylog.ledger import Ledger
from rke2_acceptance.records.applylog.record import LineKind
from rke2_acceptance.records.applylog.state.done_progress import (
    CriterionState,
    compute_done_progress,
)
from rke2_acceptance.records.applylog.state.gate_status import StatusEvaluator, list_gate_statuses
from rke2_acceptance.records.report.console import format_done_lines, format_status_lines
from rke2_acceptance.session.order.selection import report_left_out_failures
from rke2_acceptance.session.run_state import RunState
from selftests.project.tree import ROOT
from selftests.records.applylog.log_builder import AT, IDENTITY, NODES, LogBuilder, build_record
from selftests.session.suite import log_lines, suite

EXAMPLES = ROOT / "inventories" / "examples"
ORDINARY_PARTS = ALL_PARTS - {Part.RUNBOOK_SITE}


def load_example(name):
    return load_inventory(EXAMPLES / f"{name}.yaml")


def start_run(builder, parts, **fields):
    return builder.add(LineKind.RUN_START, nodes=NODES, parts=sorted(map(str, parts)), **fields)


def format_status(log):
    return " ".join(" ".join(format_status_lines(log, AT)).split())


def get_row(log, claim):
    return next(row for row in compute_done_progress(log).items if claim in row.criterion.claim)


@pytest.mark.thorough
def test_with_any_parts_a_task_waits_only_for_earlier_tasks():
    generator = random.Random(1)
    for _ in range(100):
        parts = frozenset(part for part in Part if generator.random() < 0.7)
        earlier = set()
        for task in select_procedure(parts).expand(NODES, parts).tasks:
            assert task.gate.requires <= parts
            assert earlier.issuperset(task.waits_for), (task.key, parts)
            earlier.add(task.key)


def test_a_phase_that_is_left_out_does_not_lift_the_barrier_before_it():
    graph = select_procedure().expand(NODES, ALL_PARTS - {Part.AGENTS})
    assert Phase.W not in graph.steps
    assert "D2.nodes" in graph.list_prerequisite_keys(graph.get_gate("F1.a"))


def test_on_an_existing_cluster_only_drills_wait():
    graph = build_graph(load_example("load-balancer"))
    assert graph.steps == (Phase.C, Phase.D2, Phase.W)
    assert {task.key: task.waits_for for task in graph.tasks if task.waits_for} == {
        "C.6": ("C.1", "C.2", "C.4"),
        "W-1": ("D2.nodes", "D2.coredns"),
        "W-2": ("D2.nodes", "D2.coredns", "W-1"),
    }
    assert graph.exclude_repeated_gates(["D2.nodes", "D2.coredns", "W-1"]) == {"W-1"}
    assert graph.exclude_repeated_gates(["C.1", "C.6"]) == {"C.1", "C.6"}


@pytest.mark.parametrize("word", ["three", "bastion", "platform", "phase ", "10.6", "CP"])
def test_the_gates_of_an_existing_cluster_do_not_describe_the_runbooks_site(word):
    for gate in select_procedure(ORDINARY_PARTS).expand(NODES, ORDINARY_PARTS).gates:
        assert word not in f"{gate.title} {gate.short_title} {gate.stop}", gate.id


def test_keepalived_is_expected_only_on_api_servers():
    graph = build_graph(replace(load_example("split-roles"), parts=frozenset({Part.KEEPALIVED})))
    api_servers = [node.name for node in load_example("split-roles").api_servers]
    assert [task.node for task in graph.tasks if task.gate.id == "C.3"] == api_servers
    log = start_run(LogBuilder(), ORDINARY_PARTS, api_servers=["rke-cp03"]).log
    assert [status.node for status in list_gate_statuses(log) if status.node] == ["rke-cp03"]


@pytest.mark.parametrize("parts", [None, "keepalived", {"a": 1}])
def test_every_gate_applies_if_the_log_has_no_list_of_parts(parts):
    log = LogBuilder().add(LineKind.RUN_START, nodes=NODES, parts=parts).log
    assert log.build_graph().gates == GATES


def test_a_discovery_does_not_override_the_parts_of_an_inventory():
    builder = start_run(LogBuilder(), ORDINARY_PARTS, discovered=True)
    assert Phase.B not in builder.log.build_graph().steps
    start_run(start_run(builder, ALL_PARTS), ORDINARY_PARTS, discovered=True)
    assert Phase.B in builder.log.build_graph().steps


def test_gates_are_never_advised_with_ssh_which_cannot_run_them():
    discovery = {"command": "pytest -m health --ssh a", "discovered": True}
    builder = start_run(LogBuilder(), ORDINARY_PARTS, **discovery)
    assert format_status(builder.log).endswith("next: rke2-acceptance init --ssh=a")
    start_run(builder, ORDINARY_PARTS, command="pytest -m health --inventory=a.yaml")
    start_run(builder, ORDINARY_PARTS, **discovery)
    assert format_status(builder.log).endswith("and not drill' --inventory=a.yaml")


def test_an_existing_cluster_with_workers_is_never_told_to_adopt():
    builder = start_run(LogBuilder(), ORDINARY_PARTS).bind(workers=3)
    assert format_status(builder.log).endswith("next: pytest -m 'gate_c and not drill'")
    assert "left out: phases 0, B, F6, E, D, F, G: this cluster was not" in format_status(
        builder.log
    )
    for task in builder.log.build_graph().tasks:
        if not task.gate.drill:
            builder.decide(task.key)
    assert format_status(builder.log).endswith("next: pytest --gate=C.5,C.6 --authorize=NAME")


def can_block(log, gate_id):
    graph = log.build_graph()
    return StatusEvaluator(log, graph).can_block(graph.get_gate(gate_id))


def test_a_gate_that_an_earlier_release_left_out_blocks_only_once_it_has_failed():
    builder = start_run(LogBuilder(), ALL_PARTS - {Part.HUBBLE}, left_out=["E.7"]).bind()
    assert not can_block(builder.log, "E.7")
    assert can_block(builder.log, "E.6")
    builder.decide("E.7", Verdict.FAIL)
    assert can_block(builder.log, "E.7")


def test_a_gate_blocks_as_soon_as_its_part_is_added():
    builder = start_run(LogBuilder(), ALL_PARTS - {Part.CILIUM}, left_out=["E.7"]).bind()
    assert can_block(start_run(builder, ALL_PARTS).log, "E.7")


def test_removing_a_part_does_not_hide_a_failure():
    builder = start_run(LogBuilder(), ORDINARY_PARTS).bind()
    for task in builder.log.build_graph().tasks:
        builder.decide(task.key)
    assert compute_done_progress(builder.log).complete
    builder.decide("D2.flows", Verdict.FAIL)
    log = start_run(builder, ORDINARY_PARTS - {Part.HUBBLE}).log
    assert "warning: D2.flows was FAIL on 2026-11-30 03:04Z" in format_status(log)
    assert not compute_done_progress(log).complete
    assert get_row(log, "Hubble").state is CriterionState.UNMET


def test_a_run_warns_about_a_hidden_failure_each_time_and_logs_it_once(tmp_path):
    ledger = Ledger.open(tmp_path, "example")
    ledger.append(LineKind.GATE, identity=None, **build_record("C.3[a]", Verdict.FAIL).to_fields())
    for _ in range(2):
        run = RunState(load_example("load-balancer"), ledger, [], "Ada")
        report_left_out_failures(run)
        assert [note.partition(" on ")[0] for note in run.notes] == ["C.3[a] was FAIL"]
    assert [line.kind for line in ledger.read().lines] == [LineKind.GATE, LineKind.DEVIATION]


def test_a_failed_health_check_that_is_left_out_becomes_a_warning():
    check = next(check for check in CHECKS if Part.KEEPALIVED in check.requires)
    fields = build_record(check.id, Verdict.FAIL).to_fields()
    builder = start_run(LogBuilder(), ORDINARY_PARTS).bind()
    builder.add(LineKind.CHECK, identity=IDENTITY, **fields)
    assert format_status(builder.log).startswith("FAIL")
    start_run(builder, ORDINARY_PARTS - {Part.KEEPALIVED})
    assert not format_status(builder.log).startswith("FAIL")
    assert f"warning: {check.id} was FAIL" in format_status(builder.log)


def test_a_row_of_the_definition_of_done_is_not_met_by_what_remains_of_its_gates():
    parts = ORDINARY_PARTS - {Part.SERVER_TAINT}
    builder = start_run(LogBuilder(), parts, refused={"W-2": "it is the way in"}).bind()
    for task in builder.log.build_graph().tasks:
        builder.decide(task.key)
    for claim in ("no customer workload", "a drained and a rebooted", "no CIDRs overlap", "Ceph"):
        assert get_row(builder.log, claim).state is CriterionState.LEFT_OUT
    assert get_row(builder.log, "quorum").state is CriterionState.MET
    assert "left out    it is the way in:" in format_done_lines(builder.log)


def test_list_says_what_is_left_out(capsys):
    assert catalog.list_items(["c", f"--inventory={EXAMPLES / 'single-server.yaml'}"]) == 0
    output = capsys.readouterr().out
    assert "left out: C.3, C.5: this cluster has no keepalived" in output
    assert "left out: C.6: no server can be stopped safely" in output


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("selection", "reason"),
    [
        ("--gate=C.3,C.5", "C.3, C.5: this cluster has no keepalived"),
        ("-mgate_d", "phase D: this cluster was not brought up with the built-in runbook"),
        ("--gate=C.1,C.6", "is the only server"),
        ("--adopt=c=Ada Lovelace: ticket 1234", "there is nothing to adopt"),
    ],
)
def test_a_selection_that_does_not_apply_is_refused(selection, reason, tmp_path):
    inventory = f"--inventory={EXAMPLES / 'single-server.yaml'}"
    result = suite(selection, "--plan", inventory, f"--reports={tmp_path}")
    assert result.status == 4
    assert reason in result.text


@pytest.mark.thorough
def test_a_drill_on_an_existing_cluster_runs_its_read_only_prerequisites_first(tmp_path):
    inventory = f"--lab-inventory={EXAMPLES / 'load-balancer.yaml'}"
    result = suite("--gate=C.5,W-1", "--lab", inventory, f"--reports={tmp_path}")
    (log,) = tmp_path.glob("*/apply-log.jsonl")
    start, *lines = log_lines(tmp_path, log.parent.name)
    assert [(line["gate"], line["verdict"]) for line in lines if line["kind"] == "gate"] == [
        ("D2.nodes", "PASS"),
        ("D2.coredns", "PASS"),
        ("W-1", "UNAUTHORIZED"),
    ]
    assert "agents" in start["parts"]
    assert "keepalived" not in start["parts"]
    assert "left out: C.5: this cluster has no keepalived" in result.text
    assert "Left out: C.5: this cluster has no" in (log.parent / start["report"]).read_text()
