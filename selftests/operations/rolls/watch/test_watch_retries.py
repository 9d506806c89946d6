"""`watch` repeats a step once if it was only inconclusive, and never hides a failure that way."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.procedures.rolls.events import RollKind
from rke2_acceptance.procedures.rolls.state import NodeProgress, NodeStatus, Roll
from rke2_acceptance.session.rolls import watch
from selftests.operations.health.harness import load_example

PASS, UNKNOWN, BLOCKED, FAIL = Verdict.PASS, Verdict.UNKNOWN, Verdict.BLOCKED, Verdict.FAIL


@pytest.mark.parametrize(
    ("attempts", "is_complete"),
    [
        ([[PASS]], True),
        ([[UNKNOWN, BLOCKED], [PASS, PASS]], True),
        ([[UNKNOWN], [UNKNOWN]], False),
        ([[UNKNOWN], [FAIL]], False),
        ([[UNKNOWN, FAIL]], False),
    ],
)
def test_after_is_repeated_once_if_it_was_only_inconclusive(monkeypatch, attempts, is_complete):
    roll = Roll("r1", RollKind.RESTART, None, {"a": NodeProgress(NodeStatus.PASSED)})
    runner, remaining = Mock(roll=roll), list(attempts)
    runner.run.cluster, runner.run.drills.authorized_by = load_example("edge"), None
    runner.state.store.read_baseline.return_value = {}

    def finish(_self):
        verdicts = remaining.pop(0)
        runner.run.records = [
            SimpleNamespace(verdict=verdict, key="after.etcd", gate="after.etcd", node=None)
            for verdict in verdicts
        ]
        return set(verdicts) == {PASS}

    monkeypatch.setattr(watch, "ServerMonitor", Mock())
    monkeypatch.setattr(watch.Watch, "_finish", finish)
    monkeypatch.setattr(watch.Watch, "_read_roll", lambda _self: roll)
    for name in ("_poll", "_wait_for_snapshot", "_list_violations"):
        monkeypatch.setattr(watch.Watch, name, lambda *_: ())
    assert (watch.Watch(runner).follow(), remaining) == (is_complete, [])
