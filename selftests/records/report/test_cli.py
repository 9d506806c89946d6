import re
import shlex
import subprocess
import sys
from datetime import timedelta

import pytest

from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.common.messages.text import format_age
from rke2_acceptance.procedures import gates
from rke2_acceptance.records.applylog.ledger import Ledger
from rke2_acceptance.records.applylog.record import LineKind
from rke2_acceptance.records.report.command import main
from rke2_acceptance.records.report.remaining import format_phase_progress
from rke2_acceptance.records.standing.commands import add_target_options, get_last_target_options
from rke2_acceptance.records.standing.decision import compute_standing
from rke2_acceptance.records.standing.remaining import list_remaining_steps
from selftests.records.applylog.log_builder import (
    NODES,
    LogBuilder,
    build_log_state,
    get_passing_verdict,
    list_record_keys,
)
from selftests.records.next_step import get_next_step

IDENTITY = "ab" * 32
ATTEST_OPTIONS = " ".join(
    f"'--attest={gate.id}=TEXT'"
    for gate in gates.list_phase_gates(gates.Phase.ZERO)
    if gate.attested
)
ATTEST_OPTIONS += " --operator=NAME"
CONTROL_PLANES = ("rke-cp01", "rke-cp02", "rke-cp03")


def run(capsys, *arguments):
    code = main(arguments)
    out, err = capsys.readouterr()
    return code, out, err


def start(ledger, command="pytest --lab -m gate_b"):
    nodes = [f"C.3[{node}]" for node in CONTROL_PLANES]
    ledger.append(
        LineKind.RUN_START, cluster="lab", mode="lab", operator="anna", command=command, gates=nodes
    )
    ledger.append(LineKind.IDENTITY, identity=IDENTITY)


def next_command(ledger):
    lines = list(ledger.lines())
    return get_next_step(build_log_state(lines))


def decide_phase(decide, phase, *, drills):
    for gate in gates.list_phase_gates(phase):
        if gate.drill and not drills:
            continue
        if gate.scope is gates.GateScope.CLUSTER:
            decide(gate.id)
        else:
            for node in CONTROL_PLANES:
                decide(f"{gate.id}[{node}]")


def test_the_next_command_follows_the_runbook(ledger, decide):
    start(ledger)
    assert next_command(ledger) == f"pytest -m gate_0 {ATTEST_OPTIONS} --lab"

    decide_phase(decide, gates.Phase.ZERO, drills=True)
    assert next_command(ledger) == "pytest -m gate_b --lab"

    decide_phase(decide, gates.Phase.B, drills=True)
    assert next_command(ledger) == "pytest -m 'gate_c and not drill' --lab"

    decide_phase(decide, gates.Phase.C, drills=False)
    assert next_command(ledger) == "pytest --gate=C.5,C.6 --authorize=NAME --lab"

    decide("B.3", Verdict.FAIL)
    assert next_command(ledger) == "pytest --gate=B.3 --lab"


def test_a_phase_with_a_deferred_gate_says_so_and_comes_up_again():
    story = LogBuilder()
    story.add(LineKind.RUN_START, nodes={role: list(names) for role, names in NODES.items()})
    for gate in gates.list_phase_gates(gates.Phase.ZERO):
        verdict = "DEFERRED" if gate.id == "0.8" else get_passing_verdict(gate)
        story.decide(gate.id, verdict, identity=None)
    done, due, later = format_phase_progress(story.log, compute_standing(story.log))
    assert due.startswith("due   phase B")
    assert done == "done  phase 0 (0.8 DEFERRED)"
    assert "F6, 0 (only 0.8), E" in later


@pytest.mark.parametrize("verdict", ["FAIL", "UNKNOWN"])
def test_the_phase_of_a_failing_gate_is_due_before_an_earlier_phase(verdict):
    story = LogBuilder()
    story.add(LineKind.RUN_START, nodes={role: list(names) for role, names in NODES.items()})
    story.bind()
    for gate in gates.GATES:
        if gate.phase.position <= gates.Phase.W.position and gate.id != "0.1":
            for key in list_record_keys(gate):
                story.decide(key, get_passing_verdict(gate))
    story.decide("F0.plan", verdict)
    standing = compute_standing(story.log)
    progress = "\n".join(format_phase_progress(story.log, standing))
    assert get_next_step(story.log) == "pytest --gate=F0.plan"
    assert "due   phase F: F0.plan" in progress
    assert "0 (only 0.1" in progress


@pytest.mark.parametrize(
    ("verdict", "is_kept"), [(Verdict.PASS, True), (Verdict.BLOCKED, True), (Verdict.FAIL, False)]
)
def test_advice_keeps_the_scenarios_unless_leaving_them_out_is_the_repair(
    ledger, decide, verdict, is_kept
):
    start(ledger, "pytest --lab --scenario=a --scenario b -m gate_b")
    decide("B.3", verdict)
    log = build_log_state(list(ledger.lines()))
    options = ["--lab", "--scenario=a", "--scenario=b"]
    assert get_last_target_options(log) == (options if is_kept else ["--lab"])
    assert get_last_target_options(log, with_faults=True) == options


@pytest.mark.parametrize("command", ["rke2-acceptance status", "rke2-acceptance log status"])
def test_status_in_a_hint_gets_only_the_options_that_it_accepts(command):
    target = ["--lab", "--lab-nodes=5", "--reports=logs", "--scenario=a"]
    assert add_target_options(command, target) == f"{command} --lab --reports=logs"


def test_a_deferred_gate_is_proposed_only_after_the_restore_test():
    story = LogBuilder()
    story.add(LineKind.RUN_START, nodes={role: list(names) for role, names in NODES.items()})
    story.decide("0.8", "DEFERRED", identity=None).bind()
    for phase in (gates.Phase.ZERO, gates.Phase.B):
        for gate in gates.list_phase_gates(phase):
            for key in list_record_keys(gate) if gate.id != "0.8" else ():
                story.decide(key, get_passing_verdict(gate))
    standing = compute_standing(story.log)
    assert get_next_step(story.log) == "pytest -m 'gate_c and not drill'"
    assert next(format_phase_progress(story.log, standing)) == "done  phase B"
    assert list(format_phase_progress(story.log, standing))[1].startswith("due   phase C")

    story.restore().decide("F6-3")
    assert get_next_step(story.log) == "pytest --gate=0.8"


def test_the_next_commands_lead_through_the_whole_runbook():
    """Each advised command makes progress, until nothing is left to do."""
    story = LogBuilder()
    story.add(LineKind.RUN_START, nodes={role: list(names) for role, names in NODES.items()})
    story.add(LineKind.IDENTITY, identity=IDENTITY)
    standing = compute_standing(story.log)
    announced = [step.step for step in list_remaining_steps(standing, story.log)]
    commands = []
    while command := get_next_step(build_log_state(story.lines)):
        assert command not in commands
        commands.append(command)
        for gate in list_selected_gates(command):
            if gate.id == "F6-3":
                story.restore()
            for key in list_record_keys(gate):
                story.decide(key, get_passing_verdict(gate))
    assert "pytest -m destructive --authorize=NAME" in commands
    assert commands == announced


def list_selected_gates(command):
    """Return the gates that the command would run, given its authorization and attestations."""
    argv = shlex.split(command)
    gate_lists = [
        argument.removeprefix("--gate=").split(",") for argument in argv if "--gate=" in argument
    ]
    marker = argv[argv.index("-m") + 1] if "-m" in argv else ""
    attested = {argument.split("=")[1] for argument in argv if argument.startswith("--attest=")}
    assert not attested or "--operator=NAME" in argv
    return [
        gate
        for gate in gates.GATES
        if (
            gate.id in gate_lists[0]
            if gate_lists
            else gate.phase is gates.Phase.F6
            if marker == "destructive"
            else gate.phase.marker == marker.split()[0] and not ("not" in marker and gate.drill)
        )
        and ("--authorize=NAME" in argv or not gate.needs_authorization)
        and (not gate.attested or gate.needs_authorization or gate.id in attested)
    ]


def test_the_next_command_names_the_cluster_as_the_last_run_did(ledger):
    start(ledger, "pytest -m 'gate_b' --inventory 'my clusters/a.yaml' --reports=/var/r")

    assert next_command(ledger) == (
        f"pytest -m gate_0 {ATTEST_OPTIONS} '--inventory=my clusters/a.yaml' --reports=/var/r"
    )


def test_unparsable_command_line_is_tolerated(ledger):
    start(ledger, "pytest --lab -k 'it")

    assert next_command(ledger) == f"pytest -m gate_0 {ATTEST_OPTIONS} --lab"


@pytest.mark.parametrize(
    ("seconds", "expected"),
    [
        (-5, "0 seconds"),
        (1, "1 second"),
        (119, "119 seconds"),
        (120, "2 minutes"),
        (7300, "2 hours"),
        (200_000, "2 days"),
    ],
)
def test_ages(seconds, expected):
    assert format_age(seconds) == format_age(timedelta(seconds=seconds)) == expected


def test_status_prints_a_row_per_gate(ledger, decide, capsys):
    start(ledger)
    decide("B.1")
    reports = str(ledger.folder.parent)

    code, out, _ = run(capsys, "status", "--all", f"--reports={reports}")

    assert code == 0
    rows = out.splitlines()
    assert "did not finish" in rows[0]
    assert rows[1] == "cluster lab (a rehearsal)"
    assert rows[3].split()[:2] == ["0.1", "-"]
    assert ["B.1", "PASS"] in [row.split()[:2] for row in rows]
    assert sum(row.startswith("C.3[") for row in rows) == 3
    # The logged command has no --reports, as if the log had been moved here since.
    target = f"--lab --reports={ledger.folder.parent}"
    assert rows[-1] == f"next: pytest -m gate_0 {ATTEST_OPTIONS} {target}"


def append_record(ledger, record):
    ledger.append(LineKind.GATE, identity=IDENTITY, **record.to_fields())


def test_no_command_lets_a_hosts_control_characters_through(ledger, make_record, capsys):
    evil = "\x1b]0;owned\x07\u202e<script>"
    start(ledger, f"pytest {evil}")
    ledger.append(LineKind.STEP, text=evil)
    entry = {"host": evil, "command": evil, "rc": 0, "stdout": evil + "\n" + evil, "stderr": ""}
    append_record(ledger, make_record("B.1", summary=evil, facts={evil: evil}, evidence=[entry]))
    reports = f"--reports={ledger.folder.parent}"

    for arguments in (["status"], ["show"], ["show", "--gate=B.1"], ["verify"]):
        code, out, err = run(capsys, *arguments, reports)
        assert code == 0
        assert all(char.isprintable() or char == "\n" for char in out + err)
        assert "\u202e" not in out


def test_show_prints_runs_newest_last_and_evidence_of_one_gate(ledger, make_record, capsys):
    start(ledger)
    entry = {"host": "rke-cp01", "command": "ip addr", "rc": 0, "stdout": "a\nb\n", "stderr": ""}
    append_record(ledger, make_record("B.3", evidence=[entry]))
    other = Ledger.open(ledger.folder.parent, "lab", run="two")
    other.append(LineKind.RUN_START, operator="paul")
    reports = f"--reports={ledger.folder.parent}"

    _, everything, _ = run(capsys, "show", reports)
    assert everything.index("run one") < everything.index("run two")
    _, single_run, _ = run(capsys, "show", "--run=two", reports)
    assert "run one" not in single_run
    _, gate, _ = run(capsys, "show", "--gate=B.3", reports)
    assert "rke-cp01: ip addr  [rc 0]\n      stdout | a\n      stdout | b\n" in gate
    assert "run two" not in gate
    code, _, err = run(capsys, "show", "--run=three", reports)
    assert (code, "there is no run 'three'" in err) == (2, True)


def test_every_command_reports_a_broken_log(ledger, capsys):
    start(ledger)
    ledger.path.write_bytes(ledger.path.read_bytes().replace(b"anna", b"ANNA") + b"\xff\x00\n")

    for command in ("status", "show", "verify", "render"):
        code, out, err = run(capsys, command, f"--reports={ledger.folder.parent}")
        assert code == 1
        assert f"{ledger.path}:1: its content does not match its hash" in out + err


def test_status_of_the_lab_names_the_logs_of_other_labs(tmp_path, capsys):
    (tmp_path / "lab-shop-123abc").mkdir()
    (tmp_path / "lab-shop-123abc" / "apply-log.jsonl").touch()
    code, _, err = run(capsys, "status", "--lab", f"--reports={tmp_path}")
    assert code == 2
    assert "--lab-inventory, or add --cluster=NAME, one of: lab-shop-123abc" in err


def test_missing_log_or_ambiguous_cluster_is_a_clear_error(tmp_path, capsys):
    reports = f"--reports={tmp_path}"
    for command in ("status", "show", "verify", "render"):
        code, _, err = run(capsys, command, reports)
        assert (code, "has no apply log yet" in err) == (2, True)
    assert run(capsys, "status", f"--reports={tmp_path / 'none'}")[0] == 2
    assert run(capsys, "status", reports, "--cluster=../x")[0] == 2
    assert run(capsys, "status", reports, "--cluster=none")[0] == 2
    for name in ("one", "two"):
        Ledger.open(tmp_path, name).append(LineKind.RUN_START)

    code, _, err = run(capsys, "show", reports)
    assert (code, err) == (2, "which cluster? --cluster=NAME, one of: one, two\n")
    assert run(capsys, "status", reports, "--cluster=two")[0] == 0


def test_verify_compares_the_log_with_anchors_in_a_file(ledger, tmp_path, capsys):
    start(ledger)
    anchor_file = tmp_path / "kept"
    anchor_file.write_text(f"2 {ledger.head.hash} 2026-11-30T03:04:05Z lab one\n")
    reports = f"--reports={ledger.folder.parent}"

    code, out, _ = run(capsys, "verify", f"--anchors={anchor_file}", reports)
    assert (code, "1 anchor agrees" in out) == (0, True)
    anchor_file.write_text(f"1 {ledger.head.hash} 2026-11-30T03:04:05Z lab one\n")
    code, out, _ = run(capsys, "verify", f"--anchors={anchor_file}", reports)
    assert (code, f"line 1 of {anchor_file} records a different hash for line 1" in out) == (
        1,
        True,
    )
    anchor_file.write_bytes(b"\xff")
    assert run(capsys, "verify", f"--anchors={anchor_file}", reports)[0] == 2
    assert run(capsys, "verify", f"--anchors={tmp_path}/none", reports)[0] == 2
    code, _, err = run(capsys, "verify", "--anchors=/dev/zero", reports)
    assert (code, err) == (2, "--anchors=/dev/zero: it is larger than 16 MiB\n")


@pytest.mark.thorough
def test_broken_pipe_is_not_an_error(ledger):
    start(ledger)
    for index in range(3000):
        ledger.append(LineKind.STEP, index=index) if index < 3 else None
    command = [sys.executable, "-m", "rke2_acceptance", "log", "show", "--reports"]
    with subprocess.Popen(
        [*command, str(ledger.folder.parent)], stdout=subprocess.PIPE, stderr=subprocess.PIPE
    ) as process:
        assert process.stdout is not None
        process.stdout.close()
        assert process.stderr is not None
        assert process.stderr.read() == b""
        assert process.wait() == 0


def test_control_characters_in_names_are_escaped(tmp_path, capsys):
    for name in ("a\x1b[2Jb", "c\u202ed"):
        (tmp_path / name).mkdir()
        (tmp_path / name / "apply-log.jsonl").touch()
    results = [
        run(capsys, "show", f"--reports={tmp_path}"),
        run(capsys, "status", f"--reports={tmp_path}", "--cluster=x\x07y"),
        run(capsys, "status", f"--reports={tmp_path}/\x1b[31m"),
    ]
    for code, out, err in results:
        assert (code, out) == (2, "")
        assert not re.search("[\x00-\x09\x0b-\x1f\x7f-\x9f\u202e]", err)
    assert "one of: a\\x1b[2Jb, c\\u202ed" in results[0][2]


def test_empty_reports_option_is_refused(capsys):
    assert run(capsys, "status", "--reports=") == (2, "", "--reports=: expected a directory\n")
