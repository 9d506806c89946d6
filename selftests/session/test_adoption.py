"""Tests of `--adopt`, which takes over a cluster that is older than its apply log."""

import subprocess
import sys
from dataclasses import replace

import pytest

from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.procedures.gates import Phase, get_gate
from rke2_acceptance.records.applylog.ledger import Ledger
from selftests.advice.commands import NextStep, commands_in
from selftests.passed import RUN, pass_all_before, write
from selftests.project.tree import ROOT
from selftests.session.suite import log_lines, suite, verdicts
from selftests.session.test_what_counts import record_failure, run, status

pytestmark = pytest.mark.thorough


ADOPT = "--adopt=b,c,f6,e,d=Ana: the runbook's Status"


def definition_of_done(reports):
    """Return the Definition of Done as the `dod` command prints it."""
    argv = [sys.executable, "-m", "rke2_acceptance", "log", "dod", f"--reports={reports}"]
    return subprocess.run(argv, cwd=ROOT, text=True, capture_output=True, check=False).stdout


def test_adoption_runs_the_read_only_gates_and_changes_nothing(tmp_path):
    details = tmp_path / "details.yaml"
    details.write_text("F6-2: {date: 2025-08-14, result: passed, stopped: unit}")
    assert run(tmp_path, ADOPT, f"--adopt-details={details}").status == 0
    not_passed = " ".join(key for key, verdict in verdicts(tmp_path).items() if verdict != "PASS")
    assert not_passed == "C.5 C.6 P1 P2 P3 P4 F6-2 F6-3 F6-3.journal F6-1R F6-2R E.1"
    assert not [line for line in log_lines(tmp_path) if line["kind"] == "step"]
    output = definition_of_done(tmp_path)
    assert all(text in output for text in ("Ana", "outage not proved: `systemctl stop`")), output
    assert "gate_0" in status(tmp_path)[-1]
    assert any(" -m gate_d2" in line for line in status(tmp_path))


def test_later_phases_run_after_an_adoption(tmp_path):
    run(tmp_path, ADOPT, phase="g")
    assert run(tmp_path, "-m", "gate_d2", "--authorize=Ana", phase="g").status == 0
    run(tmp_path, "-m", "gate_f and not drill", phase="g")
    assert verdicts(tmp_path)["F0.plan"] == "PASS"
    assert run(tmp_path, "-m", "gate_w", "--authorize=Ana", phase="g").status == 0


def test_a_failed_gate_blocks_the_rest_of_the_adoption(tmp_path):
    run(tmp_path, ADOPT, faults=[{"etcd-member-missing": "rke-cp03"}])
    by_gate = verdicts(tmp_path)
    assert [by_gate[key] for key in ("C.1", "C.6", "F6-3", "E.2")] == ["FAIL", *["BLOCKED"] * 3]


def test_a_restore_that_was_not_done_is_deferred_and_does_not_block(tmp_path):
    result = run(tmp_path, "--adopt=b,c,e,d=Ana: the wiki", "--adopt=f6=not done: Ana, too late")
    assert (result.status, verdicts(tmp_path)["F6-3"]) == (0, "DEFERRED"), result.text
    assert run(tmp_path, "--gate=D2.nodes").status == 0
    assert "not done" in definition_of_done(tmp_path)


def test_adoption_cannot_override_a_failed_drill(tmp_path):
    record_failure(pass_all_before(tmp_path, Phase.F6), "C.5")
    assert run(tmp_path, ADOPT).status == 1
    assert status(tmp_path)[0].startswith("STOP  C.5")


@pytest.mark.parametrize(
    ("choice", "restore"),
    [(0, "ATTESTED"), pytest.param(1, "DEFERRED", marks=pytest.mark.thorough)],
)
def test_both_suggested_adoptions_unblock_the_next_phase(tmp_path, choice, restore):
    screen = run(tmp_path, "-m", "gate_d2").screen
    assert "destructive" not in screen
    commands = commands_in(screen)
    assert NextStep.of(tmp_path).command == commands[1]
    adopted = suite(*commands[choice].arguments)
    assert (adopted.status, verdicts(tmp_path)["F6-3"]) == (0, restore), adopted.text
    assert NextStep.of(tmp_path).command.options.marker == "gate_0"
    assert run(tmp_path, "--gate=D2.nodes").status == 0


def test_an_adoption_without_f6_suggests_how_to_complete_it(tmp_path):
    result = run(tmp_path, "--adopt=b,c,e,d=Ana: the wiki")
    assert "phase F6 is not in the log" in result.text
    command = commands_in(result.screen)[-1]
    assert command == NextStep.of(tmp_path).command
    assert suite(*command.arguments).status == 0


@pytest.mark.parametrize(
    "value", ["b=NAME: the wiki", "b=Ana: where it is written down", "x=Ana: a", "b,b=Ana: a", "b"]
)
def test_placeholders_and_malformed_values_are_rejected(tmp_path, value):
    result = run(tmp_path, f"--adopt={value}")
    assert (result.status, "--adopt:" in result.text) == (4, True)


def test_adoption_works_after_release_0_1_skipped_the_restore(tmp_path):
    ledger = Ledger.open(pass_all_before(tmp_path, Phase.F6), "lab", run=RUN)
    skipped = replace(get_gate("F6-3"), title="skipped without a verdict: it depends on P1")
    write(ledger, [skipped], verdict=Verdict.UNKNOWN)
    assert run(tmp_path, ADOPT).status == 0
