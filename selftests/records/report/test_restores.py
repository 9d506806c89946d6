"""The runs of a restore add up to one report, and to the output of `restore status --json`."""

import json
from dataclasses import replace
from datetime import timedelta
from types import SimpleNamespace

import jsonschema
import msgspec
import pytest

from rke2_acceptance.cli import restore as restore_command
from rke2_acceptance.components.backup.losses import Losses
from rke2_acceptance.operations.restore.actions import Action, NodeCommand
from rke2_acceptance.operations.restore.attempt import Attempt
from rke2_acceptance.operations.restore.state import (
    AttemptRecord,
    HistoryEntry,
    NodeState,
    Observation,
)
from rke2_acceptance.operations.restore.summary import record_summary
from rke2_acceptance.procedures.gates import get_gate
from rke2_acceptance.records.applylog.canonical_json import format_timestamp
from rke2_acceptance.records.applylog.chain import ChainVerifier
from rke2_acceptance.records.applylog.record import LineKind
from rke2_acceptance.records.applylog.state import checkpoint
from rke2_acceptance.records.applylog.state.done_progress import compute_done_progress
from rke2_acceptance.records.applylog.state.log_state import LogExcerpt, LogState
from rke2_acceptance.records.monitoring.restore import add_restore
from rke2_acceptance.records.monitoring.result import build_result
from rke2_acceptance.records.report import restore_summary
from rke2_acceptance.records.report.console import format_status_lines
from rke2_acceptance.records.report.layout import format_cards
from rke2_acceptance.records.report.pages import render
from rke2_acceptance.records.report.restore import build_restore_cards
from rke2_acceptance.records.standing.advice import get_drill_advice
from rke2_acceptance.records.standing.commands import make_command_formatter
from rke2_acceptance.session.restore.waits import announce_waits
from selftests.operations.health.harness import load_example
from selftests.records.applylog.log_builder import (
    AT,
    IDENTITY,
    OTHER_IDENTITY,
    LogBuilder,
    build_record,
)
from selftests.session.suite import suite

CLUSTER = load_example("load-balancer")
SERVER = CLUSTER.first_control_plane
CLOCK_OF_NODES = 1_000_000
"""The nodes' clock at the start. It is decades behind the workstation's."""
RESET = {"record": 10, "stopping": 100, "stopped": 110, "reset": 150}


class RestoreLog(LogBuilder):
    """Writes the runs of a restore. All times are seconds since its start."""

    def __init__(self):
        super().__init__()
        self.attempt = Attempt(id="first", server=SERVER.name, began_by="Ada", authorized_by="Lead")
        self.markers = {}
        self.history = ()

    @property
    def restore(self):
        return self.log.restores.latest

    @property
    def downtime(self):
        return restore_summary.compute_max_downtime(self.restore)

    def observe(self, second, is_ready=True, decision=None):
        """Return the facts that a step records about the present state."""
        state = NodeState(
            SERVER,
            record=AttemptRecord(self.attempt.id if self.markers else ""),
            markers=frozenset(self.markers),
            marker_times={name: CLOCK_OF_NODES + at for name, at in self.markers.items()},
            clock=CLOCK_OF_NODES + second,
            readyz=SimpleNamespace(ready=is_ready),
            preserved=("/db/etcd-before-first",) if "reset" in self.markers else (),
            history=self.history,
        )
        context = SimpleNamespace(
            cluster=CLUSTER,
            attempt=self.attempt,
            observation=Observation(AT + timedelta(seconds=second), {SERVER.name: state}),
            run=SimpleNamespace(verification=SimpleNamespace(contents=None)),
            facts={},
        )
        record_summary(context, decision)
        return context.facts

    def add_run(self, second, gate, facts, verdict="PASS", steps=()):
        """Add a run with one gate, and return its id."""
        run = f"run-{second}"
        start = len(self.lines)
        record = build_record(f"restore.{gate}", verdict, "its summary", facts=facts)
        self.add(LineKind.RUN_START, run, gates=[record.gate], operator="Ada")
        for fields in steps:
            self.add(LineKind.STEP, run, state="done", **fields)
        self.add(LineKind.GATE, run, **record.to_fields())
        self.add(LineKind.RUN_END, run, status=0)
        at = format_timestamp(AT + timedelta(seconds=second))
        self.lines[start:] = [replace(line, at=at) for line in self.lines[start:]]
        return run

    def step(self, second, gate="next.action", is_ready=True, verdict="PASS", **facts):
        return self.add_run(second, gate, self.observe(second, is_ready) | facts, verdict)

    def before(self, second=0, is_ready=True, loss="3 Secrets"):
        rows = [["loss", loss]]
        return self.step(second, "before.approval", is_ready, headline="It may begin.", rows=rows)

    def reset(self):
        self.markers = dict(RESET)
        self.step(160, is_ready=False)

    def finish(self):
        self.markers["started"] = 200
        self.step(220)
        self.attempt.is_over = True
        return self.step(900, "after.complete")


@pytest.fixture
def runs():
    """Provide a log in which `before` has passed."""
    log = RestoreLog()
    log.before()
    return log


def test_the_downtime_lasts_from_the_stop_until_the_api_is_seen_again(runs):
    assert runs.downtime == 0
    runs.reset()
    assert runs.downtime is None
    runs.finish()
    assert runs.restore.state == "restored"
    assert restore_summary.describe_downtime(runs.restore).startswith("At most 2 min 01 s.")


def test_an_outage_between_two_steps_is_counted(runs):
    runs.markers = dict(RESET)
    runs.finish()
    assert runs.downtime == 121


def test_a_second_interruption_extends_the_bound(runs):
    runs.reset()
    runs.step(170)
    runs.step(180, is_ready=False)
    runs.finish()
    assert runs.downtime == 121


def test_an_api_that_fails_before_the_stop_counts_from_its_last_answer(runs):
    runs.step(50, is_ready=False)
    runs.reset()
    runs.finish()
    assert runs.downtime == 220


def test_the_downtime_is_unknown_if_the_api_was_already_down():
    runs = RestoreLog()
    runs.before(is_ready=False)
    runs.reset()
    runs.finish()
    assert runs.downtime is None
    assert "at most 2 min 01 s after the first" in restore_summary.describe_downtime(runs.restore)


def test_a_late_takeover_claims_neither_a_downtime_nor_a_loss():
    runs = RestoreLog()
    runs.attempt.began_by = "Grace"
    runs.markers = RESET | {"started": 200}
    runs.before(210, loss="nothing has changed")
    runs.finish()
    assert (runs.downtime, runs.restore.loss) == (None, [])
    assert runs.restore.attempt.began_by == "Grace"


def test_a_repeated_before_keeps_the_loss_that_the_api_had_listed(runs):
    runs.before(50, is_ready=False, loss="everything")
    assert runs.restore.loss == ["3 Secrets"]


def test_an_abandoned_restore_has_a_downtime_but_no_loss(runs, tmp_path):
    runs.markers = {"record": 10, "stopping": 100}
    runs.step(110, "abandon.action", is_ready=False)
    assert runs.restore.state == "open"
    runs.attempt.is_over = True
    runs.step(130, "abandon.action")
    assert (runs.restore.state, runs.downtime) == ("abandoned", 31)
    assert "no write was undone" in render.write_log_page(tmp_path, runs.log, AT).read_text()


@pytest.mark.parametrize(("marker", "state"), [("reset", "restored"), ("cancelled", "abandoned")])
def test_the_servers_tell_how_a_colleague_has_ended_the_restore(runs, marker, state):
    markers = frozenset({"shared.json", "is_over", marker})
    runs.history = (HistoryEntry(AttemptRecord("first"), markers),)
    runs.attempt = Attempt()
    runs.step(500, "abandon.action")
    assert (runs.restore.state, runs.downtime) == (state, None)


def test_a_replacement_continues_the_outage_and_updates_the_earlier_report(runs, tmp_path):
    runs.reset()
    runs.attempt = Attempt(id="second", replaces=("first",))
    runs.markers = {}
    run = runs.before(170, is_ready=False)
    assert render.write_restore_report(tmp_path, run, runs.log, "").name == "restore-second.html"
    assert "Restore first is replaced by second" in (tmp_path / "restore-first.html").read_text()
    runs.finish()
    assert runs.downtime == 121


def test_failing_workloads_are_part_of_the_result_until_they_recover(runs):
    runs.reset()
    runs.finish()
    runs.step(910, "after.workloads", verdict="FAIL")
    assert restore_summary.format_result(runs.restore) == "restored, with findings"
    runs.step(920, "after.workloads")
    assert restore_summary.format_result(runs.restore) == "restored"


def test_the_decision_of_a_killed_run_is_listed(runs):
    decision = {"step": "accept volumes", "name": "Lead", "why": "none is used"}
    runs.add_run(10, "next.action", {}, steps=[decision])
    del runs.lines[-2:]
    runs.step(20)
    assert runs.restore.events[-1].text == "Lead decided to accept volumes: none is used"


def test_a_restore_of_release_0_4_is_continued(tmp_path):
    runs = RestoreLog()
    facts = {
        "attempt": {"id": "first", "server": SERVER.name, "sha256": "ab"},
        "headline": "It may begin.",
        "rows": [["file", "nightly, taken 2026-11-29 13:44Z, 13 hours ago"], ["loss", "a Secret"]],
    }
    runs.add_run(0, "before.approval", facts)
    runs.add_run(90, "next.action", {"attempt": "first", "servers": ["a: /readyz ok"]})
    runs.add_run(120, "next.action", {"attempt": "first", "servers": ["a: /readyz failed"]})
    assert "2026-11-29 13:44" in render.write_log_page(tmp_path, runs.log, AT).read_text()
    runs.attempt.began_by = ""
    runs.markers = {"stopped": 110, "reset": 150}
    runs.finish()
    assert (runs.downtime, runs.restore.loss) == (130, ["a Secret"])
    assert runs.restore.attempt.began_by == "Ada"


def test_the_loss_is_a_prediction_only_until_the_reset():
    runs = RestoreLog()
    losses = Losses(created={"pods": ["a"]}, changed={"secrets": ["b"]}, deleted={"jobs": ["c"]})
    runs.before(loss=" ".join(losses.describe()))
    assert "A restore would remove pods" in restore_summary.describe_loss(runs.restore)[0]
    runs.reset()
    [text] = restore_summary.describe_loss(runs.restore)
    assert "The restore removed pods" in text
    assert "would" not in text


def test_status_names_a_finished_restore(runs):
    runs.reset()
    runs.finish()
    [line] = [line for line in format_status_lines(runs.log, AT) if line.startswith("Restore")]
    assert line.startswith("Restore first of ")
    assert line.endswith(": restored")


def test_a_roll_can_log_the_end_that_the_servers_have_confirmed(runs):
    runs.add(LineKind.STEP, step="the restore is open", open_restore="first")
    runs.add(LineKind.STEP, procedure="maintenance", open_restore="", restore_outcome="restored")
    assert not runs.log.open_restore
    assert runs.restore.state == "restored"


def get_restore_row(runs):
    items = compute_done_progress(runs.log).items
    return next(item for item in items if item.criterion.is_met_by_restore)


def test_a_finished_restore_meets_the_definition_of_done_on_its_own_cluster(runs):
    runs.bind().reset()
    assert get_restore_row(runs).state != "met"
    runs.finish()
    assert get_restore_row(runs).state == "met"
    assert "the gated restore first" in get_restore_row(runs).criterion.note
    assert "F6-3" not in {proof.gate for proof in compute_done_progress(runs.log).unsatisfied}
    runs.bind(OTHER_IDENTITY)
    assert get_restore_row(runs).state != "met"


@pytest.mark.parametrize(("verdict", "is_cited"), [("ATTESTED", True), ("PASS", False)])
def test_a_restore_outranks_only_an_attestation(runs, verdict, is_cited):
    runs.bind().reset()
    runs.finish()
    for gate in map(get_gate, get_restore_row(runs).criterion.gates):
        runs.decide(
            gate.id,
            verdict if gate.drill else "PASS",
            adopted={"stopped": "killall"} if is_cited and gate.drill else {},
        )
    assert get_restore_row(runs).state == "met"
    assert get_restore_row(runs).is_met_by_restore is is_cited


@pytest.mark.parametrize("keeps_data", [False, True])
def test_a_restore_counts_for_the_check_after_a_restore_test_that_was_not_done(runs, keeps_data):
    def list_open_ids():
        return {proof.gate for proof in compute_done_progress(runs.log).unsatisfied}

    runs.bind().decide("C.1")
    for gate_id in ("F6-3", "F6-1R", "F6-2R"):
        runs.decide(gate_id, "DEFERRED", adopted={"result": "not done"})
    assert "F6-1R" in list_open_ids()
    runs.attempt.database_indexes = {SERVER.name: 7} if keeps_data else {}
    runs.reset()
    runs.add(LineKind.STEP, step="the reset has begun", restore="first")
    runs.finish()
    assert ("F6-1R" in list_open_ids()) is keeps_data
    assert {"C.1", "F6-2R"} <= list_open_ids()


def test_keeping_the_data_does_not_test_a_snapshot(runs):
    runs.attempt.database_indexes = {SERVER.name: 7}
    runs.reset()
    runs.finish()
    assert runs.restore.state == "restored"
    assert get_restore_row(runs).state != "met"


def test_a_later_failure_of_the_drill_outweighs_the_restore(runs):
    runs.bind().reset()
    runs.finish()
    record = replace(build_record("F6-3", "FAIL"), started=AT + timedelta(days=1))
    runs.add(LineKind.GATE, identity=IDENTITY, **record.to_fields())
    assert get_restore_row(runs).state == "unmet"


def test_a_wait_says_once_what_it_is_for():
    notices = []
    wait = announce_waits(
        lambda observe, until, **_: any(until(observe()) for _ in "123"), notices.append
    )
    limits = {"within": 600, "every": 5, "description": "DNS works"}
    wait(tuple, lambda findings: not findings, **limits)
    assert not notices
    wait(lambda: ("coredns is down",), lambda findings: not findings, **limits)
    assert notices == ["waiting up to 600 s until DNS works", "  so far: coredns is down"]


def test_text_from_a_host_is_neither_markup_nor_a_path(runs, tmp_path):
    runs.attempt = Attempt(id="../<i>", began_by="<i>", accepted={"<i>": "<i>"})
    runs.markers = {"record": 10**18, "stopping": -(10**18)}
    run = runs.before(10, loss="<i>")
    assert render.write_restore_report(tmp_path, run, runs.log, "").name == "restore-____i_.html"
    assert "<i>" not in render.write_log_page(tmp_path, runs.log, AT).read_text()


@pytest.mark.parametrize("value", [1, "text", [[]], {"nodes": 1}, {"observed_at": "2026-01-01"}])
def test_malformed_facts_are_ignored(runs, value):
    runs.add_run(10, "before.approval", dict.fromkeys(("progress", "rows", "headline"), value))
    assert runs.restore.state == "open"


def test_a_restore_outlasts_its_lines_and_a_checkpoint(runs, tmp_path, monkeypatch):
    runs.reset()
    runs.finish()
    log = LogState(LogExcerpt(max_recent_lines=1))
    for line in runs.lines:
        log.add_line(line)
    monkeypatch.setattr(ChainVerifier, "resume", lambda *_: True)
    checkpoint.save_checkpoint(tmp_path, ChainVerifier(), log)
    assert checkpoint.load_checkpoint(tmp_path)[1].restores.latest == runs.restore


def test_the_json_matches_the_printed_schema(runs, capsys):
    runs.reset()
    action = Action("Start it", (NodeCommand(SERVER.name, "start"),))
    record = build_record("restore.status.nodes", facts=runs.observe(170, False, action))
    result = build_result({record.key: record}, cluster="lab", exit_code=0, started=AT)
    output = msgspec.to_builtins(add_restore(result, [record], runs.log))
    assert restore_command.main(["status", "--print-schema"]) == 0
    jsonschema.validate(output, json.loads(capsys.readouterr().out))
    assert output["next"] == {"kind": "action", "description": "Start it", "nodes": [SERVER.name]}
    assert output["restore"]["kept"] == [f"{SERVER.name}: /db/etcd-before-first"]
    assert {node["state"] for node in output["nodes"]} == {"observed", "unknown"}


def start_rehearsed_step(options):
    command = f"rke2-acceptance restore next {options}"
    return LogBuilder().add(LineKind.RUN_START, command=command, gates=["restore.next.state"])


@pytest.mark.parametrize("health_options", ["--lab", "--lab --scenario=network/underlay-mtu"])
def test_all_advice_keeps_the_scenario_until_a_rehearsed_restore_has_ended(health_options):
    options = "--lab --scenario=lost.yaml"
    story = start_rehearsed_step(options)
    story.add(LineKind.STEP, step="the restore is open", open_restore="first")
    story.add(LineKind.RUN_START, "later", command=f"pytest -m health {health_options}")
    assert get_drill_advice(story.log).step == f"rke2-acceptance restore status {options}"
    assert make_command_formatter(story.log)("-m", "health") == f"pytest -m health {options}"

    story.add(LineKind.STEP, step="the restore has ended", open_restore="")
    assert make_command_formatter(story.log)("-m", "health") == f"pytest -m health {health_options}"


def test_advice_drops_the_scenario_of_the_step_that_ended_a_rehearsed_restore():
    story = start_rehearsed_step("--lab --scenario=lost.yaml")
    assert make_command_formatter(story.log)("-m", "health") == "pytest -m health --lab"


@pytest.mark.parametrize("open_restore", ["", "first"])
def test_the_card_of_a_rehearsed_restore_keeps_the_scenario(open_restore):
    options = "--lab --scenario=lost.yaml"
    story = start_rehearsed_step(options)
    story.add(LineKind.STEP, step="the restore is open", open_restore=open_restore)
    command = "rke2-acceptance restore abandon --back=rke-cp02"
    finding = {"seen": "rke-cp02 is declared off, but answers", "look": f"run `{command}`"}
    record = build_record("restore.next.state", "FAIL", found={"findings": [finding]})
    (card,) = build_restore_cards([record], story.log)
    assert card.rows["next"] == [f"run `{command} {options}`"]


def test_a_printed_command_keeps_its_spaces_and_is_not_wrapped():
    action = f"bash '{'a  long path/' * 12}action.sh'"
    command = "rke2-acceptance restore next '--reports=a  b'"
    facts = {"commands": [action], "rows": [["next", command]]}
    cards = build_restore_cards([build_record("restore.next.action", facts=facts)], LogState())
    text = "\n".join(format_cards(cards, max_lines=25))
    assert action in text
    assert command in text


@pytest.mark.thorough
def test_the_steps_share_one_report(tmp_path):
    target = ("--lab", f"--reports={tmp_path}")
    before = ("-m", "restore_before", "--snapshot=rehearsal", "--server=rke-cp01", *target)
    assert "restore-checks.html" in suite(*before).text
    opened = suite(*before, "--authorize=Lead")
    assert opened.status == 0, opened.screen
    screen = suite("-m", "restore_status", "--json", *target).screen
    output = json.loads(screen[screen.index("{") :])
    assert (output["restore"]["state"], output["next"]["kind"]) == ("open", "action")
    assert output["restore"]["authorized_by"] == "Lead"
    name = f"restore-{output['restore']['id']}.html"
    assert output["report"].endswith(name)
    assert name in opened.text
    assert {path.name for path in tmp_path.glob("lab/*.html")} == {"apply-log.html", name}
    assert f'href="{name}"' in (tmp_path / "lab/apply-log.html").read_text()
