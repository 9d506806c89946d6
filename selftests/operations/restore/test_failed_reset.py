"""A reset that has failed without restoring anything can be abandoned, and no other can."""

from dataclasses import replace
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest

from rke2_acceptance.lab.model.injected_faults import ClusterResetOutcome
from rke2_acceptance.operations.restore.actions import Stop
from rke2_acceptance.operations.restore.attempt import Attempt, Baseline
from rke2_acceptance.operations.restore.state import (
    AttemptRecord,
    HistoryEntry,
    NodeState,
    Observation,
)
from rke2_acceptance.operations.restore.way_back import choose_way_back
from selftests.operations.health.harness import load_example
from selftests.operations.restore.harness import FIRST, SECOND, SERVER_DIR, WITHOUT_API

CLUSTER = load_example("load-balancer")
SERVER, PEER = CLUSTER.control_planes[:2]
RECORD = AttemptRecord("one", SERVER.name)
STOPPED = frozenset({"record", "procedure", "blocked", "stopped"})
FAILED = STOPPED | {"can-discard-reset", "reset"}
OLD_DATABASE = frozenset({"db/etcd-before-one/member/wal"})
RESTORED = OLD_DATABASE | {"db/etcd/member/wal"}


def abandon(server=None, peer=None):
    """Return the steps or the refusal after a failed reset, with these changes to the servers."""
    states = {}
    for node, markers, changes in ((SERVER, FAILED, server), (PEER, STOPPED, peer)):
        state = NodeState(node, record=RECORD, markers=markers, files=OLD_DATABASE)
        state = replace(state, **changes or {})
        states[node.name] = replace(state, history=(HistoryEntry(RECORD, state.markers),))
    baselines = dict.fromkeys(states, Baseline(has_database=True))
    attempt = Attempt(id="one", server=SERVER.name, has_reset=True, baselines=baselines)
    decision = choose_way_back(SimpleNamespace(), attempt, Observation(datetime.now(UTC), states))
    if isinstance(decision, Stop):
        return decision.findings[0]
    return [(command.node, command.step) for command in decision.commands]


def test_the_reset_is_discarded_before_any_old_database_starts():
    assert abandon() == [(SERVER.name, "discard-reset")]
    discarded = {"markers": STOPPED | {"cancelled", "discarded-reset"}}
    assert abandon(discarded) == [(SERVER.name, "undo"), (PEER.name, "undo")]


@pytest.mark.parametrize(
    ("server", "peer", "refusal"),
    [
        ({"files": RESTORED}, {}, "no way back"),
        ({"files": RESTORED, "reset_status": 0}, {}, "no way back"),
        ({"files": RESTORED | {"db/reset-flag"}, "reset_status": 1}, {}, "no way back"),
        ({"reset_signs": ("reset-flag",)}, {}, "no way back"),
        ({"running_reset": "rke2-reset-one"}, {}, "no way back"),
        ({"markers": FAILED | {"started"}}, {}, "no way back"),
        ({"markers": FAILED - {"can-discard-reset"}}, {}, "no way back"),
        ({"files": frozenset()}, {}, "has vanished"),
        ({}, {"files": frozenset()}, "has vanished"),
        ({}, {"markers": STOPPED | {"started"}}, "no way back"),
        ({}, {"reset_signs": ("reset-flag",)}, "reset outside this restore"),
    ],
)
def test_any_doubt_about_the_databases_refuses_the_way_back(server, peer, refusal):
    assert refusal in abandon(server, peer)


@pytest.mark.thorough
def test_a_colleague_brings_the_old_cluster_back_and_may_restore_again(lab):
    members = lab.step("status").observation.nodes[FIRST].members
    lab.world.faults.reset_outcome = ClusterResetOutcome.FILE_DAMAGED
    attempt_id = lab.begin()
    assert "restore abandon" in lab.advance().text
    lab.hand_over()
    lab.obey(lab.step("abandon"))
    assert "No restore is open" in lab.advance(step="abandon").headline
    assert all(map(lab.world.is_api_ready, lab.world.control_planes))
    assert lab.step("status").observation.nodes[FIRST].members == members
    assert "etcd-old-" in lab.on(FIRST, f"ls {SERVER_DIR}/db/failed-reset-{attempt_id}")
    assert lab.begin() != attempt_id


def test_the_reset_does_not_fail_on_a_server_that_has_lost_its_token_file(lab):
    lab.destroy_data(FIRST, SECOND)
    lab.on(FIRST, f"rm {SERVER_DIR}/token")
    lab.pass_time()
    lab.begin(accepted=WITHOUT_API)
    assert lab.advance("start").steps == [(FIRST, "start")]
