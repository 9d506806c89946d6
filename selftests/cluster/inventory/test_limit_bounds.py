"""An undo timer outlasts its drill, and a limit outside its bounds is reported."""

import pytest

from rke2_acceptance.cluster.inventory import drill_targets
from rke2_acceptance.cluster.inventory.limit_bounds import build_limits, list_limit_warnings
from rke2_acceptance.cluster.inventory.limits import Limits
from rke2_acceptance.procedures.runbook.existing_cluster import EXISTING_CLUSTER
from selftests.drills.refusals.harness import runbook_cluster, with_limits

REFUSALS = {
    "undo_failover": drill_targets.find_failover_refusal,
    "undo_outage": drill_targets.find_server_stop_refusal,
    "undo_drain": drill_targets.find_drain_refusal,
}


def test_the_defaults_neither_grow_nor_warn():
    assert build_limits({}) == Limits()
    assert list(list_limit_warnings(Limits())) == []


@pytest.mark.parametrize(
    ("undo", "wait"),
    [("undo_failover", "vip_failover"), ("undo_outage", "outage_watch"), ("undo_drain", "drain")],
)
def test_an_unset_undo_limit_grows_and_a_short_one_refuses_only_its_drill(undo, wait):
    assert getattr(build_limits({wait: 2000.0}), undo) > 2000
    stated = {wait: 2000.0, undo: 2000.0}
    assert getattr(build_limits(stated), undo) == 2000
    cluster = with_limits(runbook_cluster(), **stated)
    assert [key for key, find_refusal in REFUSALS.items() if find_refusal(cluster)] == [undo]


@pytest.mark.parametrize("key", ["undo_outage", "network_parallel"])
def test_a_limit_that_may_still_work_only_warns(key):
    (warning,) = list_limit_warnings(build_limits({key: 100}))
    assert warning.startswith(f"limits.{key} is 100")
    cluster = with_limits(runbook_cluster(), outage_watch=60.0, **{key: 100})
    assert not any(find_refusal(cluster) for find_refusal in REFUSALS.values())


@pytest.mark.parametrize("gate_id", ["C.5", "C.6", "W-1"])
def test_a_short_undo_limit_does_not_leave_its_drill_out_of_the_phase(gate_id):
    cluster = with_limits(runbook_cluster(), **dict.fromkeys(REFUSALS, 0.0))
    assert all(find_refusal(cluster) for find_refusal in REFUSALS.values())
    assert EXISTING_CLUSTER.gates[gate_id].find_refusal(cluster) is None
