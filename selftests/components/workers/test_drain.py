"""Tests of the checks of a drain's result, its evicted pods and their replacements (W-1)."""

import json
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec import convert

from rke2_acceptance.cluster.inventory.cluster import Label
from rke2_acceptance.cluster.queries.kube.model import Condition, OwnerReference
from rke2_acceptance.cluster.queries.kube.nodes import parse_nodes
from rke2_acceptance.cluster.queries.kube.pods import parse_pods
from rke2_acceptance.cluster.queries.kube.workloads import (
    Budget,
    Deployment,
    ReplicaSet,
    StatefulSet,
)
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.workers.drain import (
    DrainRun,
    check_drain_succeeded,
    check_node_emptied,
    check_pods_have_controllers,
    check_replicas_rescheduled,
    check_replicas_returned,
    describe_pods_with_emptydir,
    list_evictable_pods,
    list_waiting_replicas,
    require_all_replicas_ready,
)
from rke2_acceptance.components.workers.worker_drill import (
    check_node_cordoned,
    check_node_schedulable,
)
from rke2_acceptance.drills.units import TransientUnit
from selftests.components.captured import CAPTURES, find_captures
from selftests.components.texts import items, node_object, pod_object
from selftests.components.world import wetopi

NODE = wetopi().node("rke-platform01")
UNIT = "rke2-drill-x-W-1-1"
SET, DEPLOYMENT = (
    OwnerReference("ReplicaSet", "web-7d876db474", "rs"),
    OwnerReference("Deployment", "web", "d", controller=True),
)


def pod(name, *, controller=SET, on=NODE.name, **changes):
    (parsed,) = parse_pods(items([pod_object(name, on, "default")])).pods
    return replace(parsed, uid=f"{name}-{on}", controller=controller, **changes)


DAEMON = pod("cilium-x", controller=OwnerReference("DaemonSet", "cilium", "ds"))
MIRROR = pod("kube-proxy-x", controller=OwnerReference("Node", NODE.name, "n"), mirror=True)
DONE = pod("helm-x", controller=None, phase="Succeeded")
BARE = pod("bare", controller=None)
WEB = pod("web-a", empty_dir_volumes=("tmp", "cache"))


def test_daemonset_mirror_and_finished_pods_are_not_evicted():
    assert list_evictable_pods([DAEMON, MIRROR, DONE, BARE, WEB]) == (BARE, WEB)


def test_emptydir_volumes_are_listed():
    assert describe_pods_with_emptydir([DAEMON, WEB, BARE]) == ["default/web-a (tmp, cache)"]


def test_pod_without_a_controller_forbids_the_drill():
    assert check_pods_have_controllers([DAEMON, MIRROR, DONE, WEB], NODE) == ()
    (finding,) = check_pods_have_controllers([BARE, WEB, pod("b2", controller=None)], NODE)
    assert "without a controller: default/bare, default/b2;" in finding


def test_an_evicted_pod_is_gone_only_by_its_uid():
    assert check_node_emptied([DAEMON, MIRROR, DONE], [WEB], NODE) == ()
    assert check_node_emptied([replace(WEB, phase="Failed")], [WEB], NODE) == ()
    (finding,) = check_node_emptied([DAEMON, replace(WEB, deleting=True)], [WEB], NODE)
    assert "default/web-a did not leave rke-platform01 (1 of 1 terminating)" in finding
    (finding,) = check_node_emptied([replace(WEB, uid="another")], [WEB], NODE)
    assert finding.startswith("rke-platform01 received new pods during the drain: default/web-a")


def make_controller(kind=Deployment, uid="d", desired=2, ready=2, *, generation=1, owners=()):
    metadata = {"namespace": "default", "name": "web", "uid": uid, "generation": generation}
    item = {
        "metadata": metadata | {"ownerReferences": owners},
        "spec": {"replicas": desired},
        "status": {"readyReplicas": ready, "observedGeneration": 1},
    }
    return convert(item, kind)


REPLICA_SET = make_controller(ReplicaSet, "rs", owners=[DEPLOYMENT])


def check_rescheduled(*controllers, pods, evicted=(WEB,)):
    return check_replicas_rescheduled(evicted, [REPLICA_SET, *controllers], pods, NODE)


RESCHEDULED = [pod(f"web-{name}", on="rke-platform02") for name in "bc"]


def test_controller_status_and_pods_must_both_show_all_replicas():
    assert check_rescheduled(make_controller(), pods=RESCHEDULED) == ()
    for controller, pods in (
        (make_controller(ready=1), RESCHEDULED),
        (make_controller(), RESCHEDULED[:1]),
        (make_controller(), [RESCHEDULED[0], WEB]),
        (make_controller(), [RESCHEDULED[0], replace(RESCHEDULED[1], deleting=True)]),
        (make_controller(), [RESCHEDULED[0], replace(RESCHEDULED[1], containers=())]),
    ):
        (finding,) = check_rescheduled(controller, pods=pods)
        assert finding.startswith("Deployment default/web has 1 of 2 replicas ready on nodes other")
    (finding,) = check_rescheduled(make_controller(generation=2), pods=RESCHEDULED)
    assert "has not updated its status" in finding


ANTI_AFFINITY = "2 node(s) didn't match pod anti-affinity rules"


def make_pending_pod(reasons):
    message = (
        "0/6 nodes are available: 1 node(s) were unschedulable, 3 node(s) had untolerated taint "
        f"{{node-role.kubernetes.io/control-plane: true}}, {reasons}. preemption: 0/6 nodes are "
        "available: 2 No preemption victims found for incoming pod, 4 Preemption is not helpful."
    )
    fields = {"type": "PodScheduled", "status": "False", "reason": "Unschedulable"}
    condition = convert(fields | {"message": message}, Condition)
    return pod("web-p", node="", phase="Pending", conditions=(condition,))


@pytest.mark.parametrize(
    ("reasons", "may_wait"),
    [
        (ANTI_AFFINITY, True),
        ("2 node(s) didn't match pod topology spread constraints", True),
        ("2 node(s) didn't have free ports for the requested pod ports", True),
        ("2 node(s) didn't match Pod's node affinity/selector", True),
        ("2 Insufficient memory", False),
        ("1 node(s) didn't match pod anti-affinity rules, 1 Too many pods", False),
        ("2 node(s) had untolerated taint(s)", False),
    ],
)
def test_only_its_own_placement_rules_let_a_replica_wait(reasons, may_wait):
    controller = make_controller(ready=1)
    pods = [RESCHEDULED[0], make_pending_pod(reasons)]

    assert (check_rescheduled(controller, pods=pods) == ()) is may_wait
    assert bool(list_waiting_replicas([WEB], [REPLICA_SET, controller], pods)) is may_wait


def test_the_only_replica_may_not_wait():
    controller = make_controller(desired=1, ready=0)

    (finding,) = check_rescheduled(controller, pods=[make_pending_pod(ANTI_AFFINITY)])

    assert "has 0 of 1 replicas ready" in finding


def test_a_waiting_replica_must_return_after_the_uncordon():
    waiting = make_pending_pod(ANTI_AFFINITY)
    controllers = [REPLICA_SET, make_controller()]

    assert check_replicas_returned([waiting], controllers, [RESCHEDULED[0], WEB], NODE) == ()
    (finding,) = check_replicas_returned([waiting], controllers, [RESCHEDULED[0], waiting], NODE)
    assert "has 1 of 2 replicas ready after rke-platform01 was uncordoned" in finding


def test_the_leftovers_of_a_connectivity_test_need_not_move():
    leftover = replace(WEB, namespace="cilium-test-1")

    assert check_rescheduled(make_controller(ready=0), pods=[], evicted=[leftover]) == ()


def test_a_statefulset_that_an_operator_owns_is_counted():
    operator = OwnerReference("Prometheus", "main", "p", controller=True)
    workload = make_controller(StatefulSet, "s", desired=1, ready=1, owners=[operator])
    moved = pod("db-0", controller=OwnerReference("StatefulSet", "db", "s"), on="rke-platform03")

    assert check_rescheduled(workload, pods=[moved], evicted=[moved]) == ()


def test_statefulset_is_checked_and_job_is_ignored():
    evicted_pod = pod("db-0", controller=OwnerReference("StatefulSet", "db", "s"))
    new_pod = pod("db-0", controller=evicted_pod.controller, on="rke-platform03")
    database = make_controller(StatefulSet, "s", desired=1, ready=1)
    assert check_rescheduled(database, pods=[new_pod], evicted=[evicted_pod]) == ()
    assert check_rescheduled(database, pods=[evicted_pod], evicted=[evicted_pod]) != ()
    assert (
        check_rescheduled(
            pods=[], evicted=[pod("once", controller=OwnerReference("Job", "once", "j"))]
        )
        == ()
    )


@pytest.mark.parametrize("owner", [OwnerReference("StrimziPodSet", "kafka", "k"), DEPLOYMENT])
def test_unknown_controller_is_inconclusive(owner):
    with pytest.raises(
        InconclusiveError, match=f"{owner.kind}` {owner.name}`|{owner.kind} {owner.name}"
    ):
        check_rescheduled(pods=RESCHEDULED, evicted=[pod("x", controller=owner)])


def test_replicaset_without_its_deployment_is_inconclusive():
    with pytest.raises(InconclusiveError, match="Deployment web"):
        check_rescheduled(pods=RESCHEDULED)


def test_missing_replicas_before_the_drain_are_inconclusive():
    assert require_all_replicas_ready([WEB, DAEMON], [REPLICA_SET, make_controller()]) == ()
    with pytest.raises(InconclusiveError, match="has 1 of 2 replicas ready before the drain"):
        require_all_replicas_ready([WEB], [REPLICA_SET, make_controller(ready=1)])


def run(lines, *, active="failed", result="exit-code", status=1):
    load = "not-found" if active == "gone" else "loaded"
    result = "success" if active == "activating" else result
    unit = TransientUnit(f"{UNIT}.service", load, active, "x", result, status)
    return DrainRun("rke-cp01", unit, tuple(lines.splitlines()))


def captured(command):
    capture = find_captures("kube-1.36.3.out", command)[-1]
    return capture.stdout + capture.stderr


BLOCKED_OUTPUT = captured("drain rke-platform02 .*--timeout=8s")
NAMES = ("xnch4", "k558h", "mgh2p", "s9zm2")
WEBS = [pod(f"web-7d876db474-{name}", labels=(Label("app", "web"),)) for name in NAMES]


def make_budget(namespace="default", name="web", labels=(("app", "web"),)):
    item = {
        "metadata": {"namespace": namespace, "name": name},
        "spec": {"selector": {"matchLabels": dict(labels)}},
        "status": {"currentHealthy": 4, "desiredHealthy": 4, "expectedPods": 4},
    }
    return convert(item, Budget)


BUDGET = make_budget()


def test_successful_drain_passes():
    succeeded = run(captured("drain rke-platform01 "), active="active", result="success", status=0)
    assert check_drain_succeeded(succeeded, NODE, [], [BUDGET]) == ()


def test_pod_and_budget_of_a_drain_that_hung_are_named():
    blocker, summary = check_drain_succeeded(run(BLOCKED_OUTPUT), NODE, WEBS, [BUDGET])
    assert blocker.details == (
        ("PodDisruptionBudget default/web allows 0 disruptions (4 of 4 pods healthy, 4 required)"),
        f"{WEBS[0]}, {WEBS[1]}, {WEBS[2]} and 1 more",
    )
    assert "exited with status 1" in summary
    assert "global timeout reached: 8s" in summary


def test_a_pod_that_is_still_terminating_at_the_timeout_fails_the_drain():
    output = (CAPTURES / "kubectl-drain-times-out.out").read_text()
    stuck = pod("web-1", deleting=True)
    blocker, summary = check_drain_succeeded(run(output), NODE, [stuck], [])
    assert blocker.startswith("default/web-1 did not leave rke-platform01 (1 of 1 terminating)")
    assert "to terminate: context deadline exceeded" in summary
    # The same words after a request mean that the API did not answer.
    unanswered = output.replace("to terminate:", 'to terminate: Get "https://127.0.0.1:6443":')
    with pytest.raises(InconclusiveError, match="not because of a pod"):
        check_drain_succeeded(run(unanswered), NODE, [stuck], [])


def test_timed_out_drain_is_explained_from_its_output():
    blocker, summary = check_drain_succeeded(
        run(BLOCKED_OUTPUT, active="activating"), NODE, WEBS[:1], [BUDGET]
    )
    assert "default/web-7d876db474-xnch4" in blocker.details
    assert "the drain of rke-platform01 timed out" in summary
    blocker, _ = check_drain_succeeded(
        run("", active="activating"), NODE, [replace(WEB, deleting=True)], []
    )
    assert blocker.startswith(
        "default/web-a did not leave rke-platform01 (1 of 1 terminating); next:"
    )


@pytest.mark.parametrize(
    ("budgets", "expected_text"),
    [
        ([], "no PodDisruptionBudget covers it now"),
        ([make_budget(namespace="other")], "no PodDisruptionBudget covers it now"),
        ([BUDGET, make_budget(name="b2")], "several PodDisruptionBudgets"),
    ],
)
def test_budgets_that_do_not_explain_it(budgets, expected_text):
    blocker, _ = check_drain_succeeded(run(BLOCKED_OUTPUT), NODE, WEBS[:1], budgets)
    assert expected_text in blocker


def test_pod_with_two_budgets_fails_the_drain():
    error = (
        'error when evicting pods/"web-a" -n "default": This pod has more than one '
        "PodDisruptionBudget, which the eviction subresource does not support."
    )
    lines = f'evicting pod default/web-a\nerror: unable to drain node "x" due to error: {error}'
    two = [make_budget(labels=()), make_budget(name="b2", labels=())]
    blocker, summary = check_drain_succeeded(run(lines), NODE, [WEB], two)
    assert blocker.startswith("a disruption budget blocks evictions from rke-platform01 (several")
    assert "(default/web, default/b2)" in blocker
    assert "replicas" not in blocker.hint
    assert "exited with status 1" in summary


def test_a_pod_that_left_after_all_is_not_blamed():
    (summary,) = check_drain_succeeded(run(BLOCKED_OUTPUT), NODE, [], [BUDGET])
    assert "exited with status 1" in summary


def test_a_bare_pod_that_kubectl_refuses_is_named():
    refused = captured("drain rke-platform01 ").replace("evicted", "")
    capture = next(
        item for item in find_captures("kube-1.36.3.out", "drain") if "no controller" in item.stderr
    )
    blocker, summary = check_drain_succeeded(run(refused + capture.stderr), NODE, [WEB], [])
    assert "(use --force to override): default/bare" in blocker
    assert "did not leave" not in blocker + summary


@pytest.mark.parametrize(
    ("output", "changes"),
    [
        ("The connection to the server 127.0.0.1:6443 was refused - did you specify", {}),
        ("error: You must be logged in to the server (Unauthorized)", {}),
        ('Error from server (NotFound): nodes "rke-platform01" not found', {}),
        ("", {}),
        (BLOCKED_OUTPUT, {"result": "signal", "status": 15}),
        (BLOCKED_OUTPUT, {"result": "oom-kill", "status": 9}),
        (BLOCKED_OUTPUT, {"active": "gone"}),
    ],
)
def test_failure_that_no_pod_caused_is_inconclusive(output, changes):
    with pytest.raises(InconclusiveError):
        check_drain_succeeded(run(output, **changes), NODE, WEBS, [BUDGET])


def registered_node(**spec):
    return parse_nodes(items([node_object(NODE.name, **spec)])).find_node(NODE.name)


TAINT = {"key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule"}


def test_a_cordon_is_the_flag_and_the_taint():
    assert check_node_cordoned(registered_node(unschedulable=True, taints=[TAINT]), NODE) == ()
    assert check_node_cordoned(registered_node(unschedulable=True), NODE) != ()
    assert check_node_cordoned(registered_node(taints=[TAINT]), NODE) != ()
    assert check_node_cordoned(None, NODE) != ()


def test_node_without_cordon_or_taints_is_schedulable():
    assert check_node_schedulable(registered_node(), NODE) == ()
    assert (
        check_node_schedulable(
            registered_node(taints=[{"key": "a", "effect": "PreferNoSchedule"}]), NODE
        )
        == ()
    )
    assert "cordoned" in check_node_schedulable(registered_node(unschedulable=True), NODE)[0]
    assert (
        f"taint {TAINT['key']}:NoSchedule"
        in check_node_schedulable(registered_node(taints=[TAINT]), NODE)[0]
    )
    assert check_node_schedulable(None, NODE) != ()


@pytest.mark.thorough
@given(st.text(max_size=80), st.sampled_from(["failed", "activating", "active"]))
def test_any_kubectl_output_gives_short_findings(output, active):
    try:
        findings = check_drain_succeeded(
            run(f"{BLOCKED_OUTPUT}\n{output}", active=active), NODE, WEBS, [BUDGET]
        )
    except InconclusiveError:
        return
    assert all("\n" not in item and len(item) < 1500 for item in findings)


def test_taints_are_compared_by_effect():
    node = registered_node(taints=[{"key": "k\x1b", "effect": "NoExecute"}])
    (finding,) = check_node_schedulable(node, NODE)
    assert "\x1b" not in finding
    assert json.dumps(finding)
