"""The gates of `restore after`. They can be repeated."""

from typing import TYPE_CHECKING

import pytest

from rke2_acceptance.common.messages.text import count_and_name
from rke2_acceptance.operations.restore import after, sentences, steps
from rke2_acceptance.session.restore.procedure import STEPS

if TYPE_CHECKING:
    from rke2_acceptance.operations.restore.context import RestoreContext

pytestmark = pytest.mark.restore_after
gate = STEPS["after"].gate
NEEDS_STEPS = ["restore.after.steps"]
NEEDS_CLUSTER = [
    f"restore.after.{name}"
    for name in ("steps", "etcd", "identity", "journals", "backup", "rollback")
]
CALL_THE_LEAD = "Do not reset again. Call the lead."


@gate("steps", stop="The restore is not finished.")
def test_steps(restore: RestoreContext) -> None:
    """Every node was started, no guard is left, and `server` is put back."""
    steps.resume_attempt(restore)
    steps.record_reset(restore)
    restore.require(after.check_steps_finished)
    restore.record_observed(sentences.describe_started(restore))


@gate("etcd", stop=CALL_THE_LEAD, depends_on=NEEDS_STEPS)
def test_etcd(restore: RestoreContext) -> None:
    """The servers form one etcd cluster without an alarm."""
    restore.require(after.check_one_etcd_cluster)
    restore.record_observed(sentences.describe_etcd(restore), "No member has an alarm.")


@gate("identity", stop=CALL_THE_LEAD, depends_on=["restore.after.etcd"])
def test_identity(restore: RestoreContext) -> None:
    """The API endpoint serves the snapshot's cluster."""
    restore.require_eventually(
        after.check_endpoint_serves_snapshot,
        description="the API endpoint serves the restored cluster",
        within=restore.limits.vip_settle,
    )
    restore.record_observed(
        f"At {restore.cluster.api_endpoint} and on each running API server, kube-system has the "
        f"snapshot's UID {restore.attempt.uid}."
    )


@gate("journals", stop=CALL_THE_LEAD, depends_on=NEEDS_STEPS, acceptable=True)
def test_journals(restore: RestoreContext) -> None:
    """The servers have logged no crash or corruption since their start."""
    servers = after.get_running_cluster(restore).etcd_nodes
    restore.require_unless_accepted(restore.for_each_node(servers, after.check_journal_since_start))
    checked = count_and_name((node.name for node in servers), "server")
    restore.record_observed(
        f"The journals of {checked} show no crash or corruption since their start."
    )


@gate("backup", stop="The restored cluster has no backup.", depends_on=["restore.after.identity"])
def test_backup(restore: RestoreContext) -> None:
    """The restored cluster has a new snapshot."""
    restore.require(after.check_new_snapshot)
    saved = restore.facts["snapshot"]
    restore.record_observed(f"The new snapshot {saved['path']} on {saved['node']} is intact.")


@gate("rollback", stop="The upgrade could start again.", depends_on=NEEDS_STEPS, kinds=["rollback"])
def test_rollback(restore: RestoreContext) -> None:
    """Every node has the old version, and no Plan would upgrade it."""
    restore.require(after.check_rollback_holds)
    restore.record_observed(
        *sentences.describe_versions(restore), "No Plan is left without a hold."
    )


@gate(
    "complete", stop="The cluster runs, but the restore is not complete.", depends_on=NEEDS_CLUSTER
)
def test_complete(restore: RestoreContext) -> None:
    """No server could start with its old database, and every agent has been restarted."""
    restore.require(after.check_no_server_left_off)
    after.complete_attempt(restore)
    restore.record_observed(sentences.describe_started(restore), sentences.describe_nodes(restore))


# This does not wait for `complete`, because a server can stay off for days.
@gate("workloads", stop="Repair these as usual. Do not restore again.", depends_on=NEEDS_CLUSTER)
def test_workloads(restore: RestoreContext) -> None:
    """The nodes and the workloads are healthy."""
    # An incomplete restore fails either way, so its operator should not have to wait.
    may_wait = restore.request.may_wait and restore.attempt.is_over
    restore.require_eventually(
        after.check_workloads,
        description="the nodes and the workloads have recovered",
        within=restore.limits.roll_recovery if may_wait else 0.0,
    )
    restore.record_observed(
        "Every node is registered. Nothing else was checked, because Cilium is not installed yet."
        if restore.attempt.is_before_cni
        else "The health checks of nodes, pods, leaders, volumes, controllers and DNS found no "
        "failure."
    )
