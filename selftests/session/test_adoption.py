"""A cluster that was applied before its log began is taken over by one command."""

import subprocess
import sys
from dataclasses import replace

import pytest

from rke2_acceptance.applylog.ledger import Ledger
from rke2_acceptance.gates import Phase, get_gate
from rke2_acceptance.inventory.verdicts import Verdict
from selftests.advice.commands import NextStep, commands_in
from selftests.passed import RUN, pass_all_before, write
from selftests.project.tree import ROOT
from selftests.session.suite import log_lines, suite, verdicts
from selftests.session.test_what_counts import fell, run, status

ADOPT = "--adopt=b,c,f6,e,d=Ana: the runbook's Status"


def dod(reports):
    typed = [sys.executable, "-m", "fixtures.applylog", "dod", f"--reports={reports}"]
    return subprocess.run(typed, cwd=ROOT, text=True, capture_output=True, check=False).stdout


def test_what_can_be_measured_is_measured_and_nothing_is_changed(tmp_path):
    details = tmp_path / "details.yaml"
    details.write_text("F6-2: {date: 2025-08-14, result: passed, stopped: unit}")
    assert run(tmp_path, ADOPT, f"--adopt-details={details}").status == 0
    stated = " ".join(key for key, each in verdicts(tmp_path).items() if each != "PASS")
    assert stated == "C.5 C.6 P1 P2 P3 P4 F6-2 F6-3 F6-3.journal F6-1R F6-2R E.1"
    assert not [line for line in log_lines(tmp_path) if line["kind"] == "step"]
    told = dod(tmp_path)
    assert all(each in told for each in ("Ana", "outage not proved: `systemctl stop`")), told
    assert "gate_d2" in status(tmp_path)[-1]


@pytest.mark.thorough
def test_the_later_phases_decide_after_it(tmp_path):
    run(tmp_path, ADOPT, phase="g")
    assert run(tmp_path, "-m", "gate_d2", "--authorize=Ana", phase="g").status == 0
    run(tmp_path, "-m", "gate_f and not drill", phase="g")
    assert verdicts(tmp_path)["F0.plan"] == "PASS"
    assert run(tmp_path, "-m", "gate_w", "--authorize=Ana", phase="g").status == 0


def test_what_does_not_hold_bars(tmp_path):
    run(tmp_path, ADOPT, faults=[{"etcd-member-missing": "rke-cp03"}])
    found = verdicts(tmp_path)
    assert [found[key] for key in ("C.1", "C.6", "F6-3", "E.2")] == ["FAIL", *["BLOCKED"] * 3]


def test_a_restore_that_was_not_done_opens_the_way_and_proves_nothing(tmp_path):
    ended = run(tmp_path, "--adopt=b,c,e,d=Ana: the wiki", "--adopt=f6=not done: Ana, too late")
    assert (ended.status, verdicts(tmp_path)["F6-3"]) == (0, "DEFERRED"), ended.text
    assert run(tmp_path, "--gate=D2.nodes").status == 0
    assert "not done" in dod(tmp_path)


def test_a_drill_that_failed_here_is_not_talked_away(tmp_path):
    fell(pass_all_before(tmp_path, Phase.F6), "C.5")
    assert run(tmp_path, ADOPT).status == 1
    assert status(tmp_path)[0].startswith("STOP  C.5")


@pytest.mark.parametrize(
    ("choice", "restore"),
    [(0, "ATTESTED"), pytest.param(1, "DEFERRED", marks=pytest.mark.thorough)],
)
def test_either_advised_adoption_opens_the_next_phase(tmp_path, choice, restore):
    screen = run(tmp_path, "-m", "gate_d2").screen
    assert "destructive" not in screen
    commands = commands_in(screen)
    assert NextStep.of(tmp_path).command == commands[1]
    adopted = suite(*commands[choice].arguments)
    assert (adopted.status, verdicts(tmp_path)["F6-3"]) == (0, restore), adopted.text
    assert NextStep.of(tmp_path).command.options.marker == "gate_d2"


@pytest.mark.thorough
def test_an_adoption_without_f6_is_told_how_to_complete_it(tmp_path):
    ended = run(tmp_path, "--adopt=b,c,e,d=Ana: the wiki")
    assert "phase F6 is not in the log" in ended.text
    command = commands_in(ended.screen)[-1]
    assert command == NextStep.of(tmp_path).command
    assert suite(*command.arguments).status == 0


@pytest.mark.parametrize(
    "said", ["b=NAME: the wiki", "b=Ana: where it is written down", "x=Ana: a", "b,b=Ana: a", "b"]
)
def test_what_says_nothing_is_refused(tmp_path, said):
    ended = run(tmp_path, f"--adopt={said}")
    assert (ended.status, "--adopt:" in ended.text) == (4, True)


def test_the_dead_end_of_release_0_1_is_freed(tmp_path):
    ledger = Ledger.open(pass_all_before(tmp_path, Phase.F6), "lab", run=RUN)
    skipped = replace(get_gate("F6-3"), title="skipped without a verdict: it depends on P1")
    write(ledger, [skipped], verdict=Verdict.UNKNOWN)
    assert run(tmp_path, ADOPT).status == 0
