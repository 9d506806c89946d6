"""Runs the advised commands, as an operator would, and asserts that they make progress.

By default this is done after every test that kills a drill, and for one scenario of each form of
advice. With `ADVICE=all` it is done for every failing scenario.
"""

import os
import re
import shutil
import tempfile
from pathlib import Path

from rke2_acceptance.records.applylog.chain import read_log_lines
from rke2_acceptance.records.standing.advice import get_drill_advice
from selftests.advice import checking
from selftests.advice.commands import Command, NextStep, commands_in, status
from selftests.records.applylog.log_builder import build_log_state
from selftests.session.suite import suite

FOLLOW_ALL = os.environ.get("ADVICE") == "all"
REPRESENTATIVES = {
    "vip-on-two-nodes.yaml": "one gate, after a repair",
    "bastion-denies-us.yaml": "a whole phase, after a repair",
    "vm-snapshots/no-access.yaml": "an attestation in place of a measurement",
    "gitops/secret-made-too-early.yaml": "an attestation about the order of events",
    "ceph-lan/before-the-flip.yaml": "gates that something outside the log has blocked",
    "restore/occupied-phase-d.yaml": "an adoption",
}
_MAX_STEPS = 6


def follow_scenario(reports, arguments, ended):
    """Run what the console and `status` advise, each on a copy of the log, with the fault in place.

    Nobody repairs anything, so the advice may come back only if it says what to do first.
    """
    scenarios = [argument for argument in arguments if argument.startswith("--scenario=")]
    names = {argument.partition("lab/scenarios/")[2] for argument in scenarios}
    if not (FOLLOW_ALL or names & REPRESENTATIVES.keys()):
        return
    rows = re.findall(r"(?m)^  (?:next|re-run) .*(?:\n {10}.*)*", ended.screen)
    advised = [NextStep.of(reports).command, *commands_in("\n".join(rows))]
    for command in list(dict.fromkeys(filter(None, advised)))[: None if FOLLOW_ALL else 1]:
        with tempfile.TemporaryDirectory() as directory:
            copy = shutil.copytree(reports, Path(directory, "reports"), symlinks=True)
            moved = [argument.replace(str(reports), str(copy)) for argument in command.arguments]
            _run_and_compare(Command(tuple(moved)), copy, scenarios)


def _run_and_compare(command, reports, scenarios):
    """Run the command, and assert that `status` does not just advise the same command again."""
    ended = suite(*dict.fromkeys([*command.arguments, *scenarios]))
    assert ended.status in {0, 1}, ended.screen
    assert "Traceback" not in ended.screen
    if command.gates:
        checking.check_run(reports, ended)
    after = NextStep.of(reports)
    assert after.command != command or after.first, f"{ended.screen}\n{status(reports)}"


def follow_after_drill(lab, runners):
    """Run what `status` advises until no undo, lock or latch of a drill is left in the log.

    The lab is repaired only when the advice says so. Returns the commands that were run.
    """
    commands = []
    lab.inside(lab.relay.reconnect)
    while get_drill_advice(build_log_state(read_log_lines(runners.reports / "lab"))):
        step = NextStep.of(runners.reports)
        if step.command is None:
            assert "escalate to the lead" in status(runners.reports)
            break
        assert step.first or step.command not in commands, status(runners.reports)
        assert len(commands) < _MAX_STEPS, (commands, runners.ended.screen)
        if step.first:
            _repair(lab)
        commands.append(step.command)
        ended = runners.run(*step.command.arguments)
        assert ended.status in {0, 1}, ended.screen
    return commands


def _repair(lab):
    """Let the nodes' timers fire, and rebuild the cluster if they do not bring it back."""
    lab.hurry()
    if lab.eventually(lab.unhealthy, within=1.0):
        lab.repair()
