"""A chart or a workload that a roll has broken stops it, and only known problems are excused."""

from dataclasses import replace
from datetime import timedelta
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from rke2_acceptance.cluster.queries.context import VALUES
from rke2_acceptance.cluster.queries.findings import Finding, Level
from rke2_acceptance.cluster.queries.kube.custom_resources import DrainOptions
from rke2_acceptance.cluster.queries.kube.model import Reference
from rke2_acceptance.cluster.queries.kube.scheduling import Obstacle, UnplacedPod
from rke2_acceptance.cluster.queries.ownership import NETWORK_TEST_LABEL, NETWORK_TEST_PREFIX
from rke2_acceptance.cluster.queries.query import run_query
from rke2_acceptance.components.control_plane.charts import PendingChart
from rke2_acceptance.components.control_plane.helm_releases import Release, Releases
from rke2_acceptance.operations.roll_checks import (
    batch,
    charts,
    network_pods,
    new_failures,
    preflight,
    workloads,
)
from rke2_acceptance.operations.roll_checks import context as context_module
from rke2_acceptance.operations.roll_checks.workload_states import WorkloadRecord, WorkloadState
from selftests.operations.rolls.refusals.answers import assert_check, assert_failure, build_query
from selftests.operations.rolls.test_gate_refusals import PROBLEM, build_context
from selftests.operations.rolls.test_skips import CLUSTER, SERVERS
from selftests.procedures.rolls.test_rule_refusals import A1, A2, S1, S2, passed, reserved
from selftests.procedures.rolls.test_store import NOW

CHART = Reference("rke2-coredns", "kube-system")
FAILED = PendingChart(CHART, failure="BackoffLimitExceeded")
WITHOUT_JOB = PendingChart(CHART)
UNINSTALLED = PendingChart(CHART, lacks_release=True)
ACCEPTED = [f"H19.release {FAILED.installer}"]
NOT_DEPLOYED = PendingChart(CHART, release=Release(2, "failed", NOW, False, 300))


def check_charts(monkeypatch, *, pending=None, revision="old", job_age=0, known=(), **recorded):
    """Check one chart. Its Job was created `job_age` minutes before the roll was opened."""
    job = MagicMock()
    job.metadata.exists_since = NOW - timedelta(minutes=job_age)
    objects = {str(CHART): MagicMock()}, {str(CHART): job}
    monkeypatch.setattr(charts, "_query_charts", build_query(objects))
    monkeypatch.setattr(charts, "list_pending_charts", lambda *_: [pending] if pending else [])
    missing = [CHART] if pending is UNINSTALLED else []
    monkeypatch.setattr(charts, "read_releases", lambda *_: Releases(missing=missing))
    monkeypatch.setattr(charts, "_get_revision", lambda _: revision)
    record = {
        "revision": "old",
        "has_job": True,
        "job_created": (NOW - timedelta(days=1)).isoformat(),
        "opened": NOW.isoformat(),
    }
    context = build_context(None, facts={"health": {"failures": known}})
    context.baseline["charts"] = {str(CHART): record | recorded}
    return run_query(MagicMock(), charts.check_charts(context))


@pytest.mark.parametrize(
    ("state", "expected"),
    [
        ({}, ""),
        ({"pending": FAILED}, "is not installed"),
        ({"pending": FAILED, "known": [f"H19.failed {CHART}"]}, ""),
        ({"pending": FAILED, "known": [f"H19.incomplete {FAILED.installer}"]}, ""),
        ({"pending": FAILED, "known": [f"H19.failed {CHART}"], "revision": "new"}, "not installed"),
        ({"pending": WITHOUT_JOB}, "is not installed"),
        ({"pending": WITHOUT_JOB, "has_job": False}, ""),
        ({"pending": PendingChart(CHART, job="running"), "has_job": False}, "is not installed"),
        ({"pending": NOT_DEPLOYED}, "has the status failed"),
        ({"pending": NOT_DEPLOYED, "has_job": False}, "is not installed"),
        ({"pending": NOT_DEPLOYED, "known": [f"H19.release {FAILED.installer}"]}, ""),
        ({"pending": UNINSTALLED, "known": ACCEPTED, "is_uninstalled": False}, "has no release"),
        ({"pending": UNINSTALLED, "known": ACCEPTED, "is_uninstalled": True}, ""),
        ({"pending": UNINSTALLED, "known": ACCEPTED}, ""),
        ({"job_age": 5}, ""),
        ({"revision": "new"}, ""),
        ({"revision": "new", "job_age": 5}, "its new version has not been installed"),
        ({"revision": "new", "job_created": NOW.isoformat()}, "has not been installed"),
    ],
)
def test_each_chart_must_be_installed_in_its_current_version(monkeypatch, state, expected):
    assert_failure(check_charts(monkeypatch, **state), expected)


@pytest.mark.parametrize(
    ("context", "expected"),
    [
        (build_context(A1, passed(*SERVERS)), "something is wrong"),
        (build_context(S2, passed(S1)), ""),
        (build_context(A1, [*passed(*SERVERS), *reserved(A1)]), ""),
        (build_context(A1, passed(*SERVERS), kind="restart", target=None), ""),
    ],
)
def test_no_agent_is_upgraded_until_the_charts_are_installed(monkeypatch, context, expected):
    monkeypatch.setattr(charts, "check_charts", build_query(PROBLEM))
    assert_check(charts.check_charts_before_node(context), [None], expected)


@pytest.mark.parametrize(
    ("obstacle", "namespace", "other_node", "expected"),
    [
        (Obstacle.OTHER_PODS, "kube-system", A2, ""),
        (Obstacle.OTHER_PODS, "kube-system", A1, "no room elsewhere"),
        (Obstacle.OTHER_PODS, "shop", A2, "no room elsewhere"),
        *(
            (obstacle, "kube-system", A2, "no room elsewhere")
            for obstacle in Obstacle
            if obstacle is not Obstacle.OTHER_PODS
        ),
    ],
)
def test_only_a_spare_replica_of_an_add_on_needs_no_room_during_a_drain(
    monkeypatch, *, obstacle, namespace, other_node, expected
):
    pods = [
        SimpleNamespace(namespace=namespace, workload="dns", node=name, ready=True, owner="owner")
        for name in (A1, other_node)
    ]
    scheduler = MagicMock()
    scheduler.place.return_value = [UnplacedPod(pods[0], obstacle)]
    monkeypatch.setattr(preflight, "Scheduler", lambda *_: scheduler)
    monkeypatch.setattr(preflight, "summarize_pods", list)
    answer = {A1: SimpleNamespace(is_ready=True)}, pods, [], [A1]
    assert_check(preflight.check_room(build_context(None)), [answer], expected)


@pytest.mark.parametrize(
    ("generation", "desired", "expected"), [(1, 2, False), (2, 3, False), (2, 2, True)]
)
def test_only_a_new_template_counts_as_the_owner_s_change(generation, desired, expected):
    controller = MagicMock(desired=desired, has_old_pods=False)
    controller.metadata.generation = generation
    controller.metadata.annotations = {}
    controller.status.update_revision = ""
    record = WorkloadRecord(desired=2, available=2, generation=1)
    assert WorkloadState(controller).was_changed_since(record) is expected


@pytest.mark.parametrize(
    ("code", "where", "changes", "is_excused"),
    [
        ("H17.not-ready", "shop/web", {}, True),
        ("H17.not-ready", "shop/web", {"level": Level.UNKNOWN}, False),
        ("H17.not-ready", S1, {}, False),
        ("H17.crash-loop", "shop/web", {}, True),
        ("H17.crash-loop", "shop/web", {"has_records": False}, False),
        ("H21.no-endpoint", "shop/web", {}, False),
        ("H17.not-ready", "kube-system/coredns", {}, True),
        ("H17.not-ready", "kube-system/etcd", {}, False),
        ("H17.crash-loop", "kube-system/coredns", {}, False),
    ],
)
def test_health_leaves_only_what_the_baseline_covers_to_the_workload_gates(
    monkeypatch, *, code, where, changes, is_excused
):
    static_pod = SimpleNamespace(owner="Node", workload="kube-system/etcd")
    monkeypatch.setattr(new_failures, "get_pods", lambda _: [static_pod])
    monkeypatch.setattr(new_failures, "has_pod_records", lambda _: changes.get("has_records", True))
    level = changes.get("level", Level.FAIL)
    finding = Finding("it is broken", code=code, where=where, level=level)
    assert new_failures.is_left_to_workload_gates(finding, build_context()) is is_excused


@pytest.mark.parametrize(
    ("kind", "gate", "code", "where", "is_excused"),
    [
        ("restart", "next.health", "H1.expiry", S2, True),
        ("restart", "next.health", "H1.expiry", S1, False),
        ("restart", "node.health", "H1.expiry", S2, False),
        ("restart", "next.health", "H11.memory", S2, False),
        ("restart", "next.health", "H16.cordoned", S2, True),
        ("restart", "next.health", "H16.cordoned", A1, False),
        ("restart", "node.health", "H29.encryption", S2, False),
        ("encryption-key", "node.health", "H29.encryption", S2, True),
        ("upgrade", "next.health", "H15.mixed", "", True),
        ("upgrade", "after.health", "H15.mixed", "", False),
        ("replace", "after.health", "H15.mixed", "", True),
        ("replace", "after.health", "H11.memory", "", False),
    ],
)
def test_a_failure_is_excused_only_until_the_change_that_repairs_it(
    monkeypatch, *, kind, gate, code, where, is_excused
):
    monkeypatch.setattr(new_failures.Nodes, "via_api", lambda _: SimpleNamespace(nodes=[]))
    name = None if gate.startswith("after.") else S2
    facts = {"versions": {S1: "new", S2: "old"}}
    context = replace(build_context(name, passed(S1), kind=kind, facts=facts), check=gate)
    finding = Finding("it is broken", code=code, where=where)
    assert new_failures.is_yet_to_be_repaired(finding, context) is is_excused


@pytest.mark.parametrize(
    ("with_leader", "members", "codes"),
    [(2, 3, ["H8.test"]), (1, 3, ["H8.test", "H10.quorum"]), (2, 4, ["H8.test", "H10.quorum"])],
)
def test_a_minority_of_members_with_a_leader_is_reported_as_lost_quorum(
    monkeypatch, with_leader, members, codes
):
    def run_health_check(health, _node):
        row = {"name": "etcd_members_with_leader", "value": with_leader, "minimum": members}
        health.facts[VALUES] = [row]
        return [Finding("a member is unreachable", code="H8.test")]

    monkeypatch.setattr(context_module, "prefetch", MagicMock(return_value=NOW))
    monkeypatch.setattr(context_module.registry, "run_health_check", run_health_check)
    context = replace(build_context(), client=MagicMock())
    assert [finding.code for finding in context.check_health("H8", after_change=True)] == codes


def build_budget(allowed):
    budget = MagicMock()
    budget.status = SimpleNamespace(
        disruptions_allowed=allowed, current_healthy=2, desired_healthy=2
    )
    return budget


@pytest.mark.parametrize(
    ("allowed", "changes", "options", "expected"),
    [
        ([1], {}, {}, ""),
        ([0], {}, {}, "allows zero disruptions"),
        ([0], {}, {"disable_eviction": True}, ""),
        ([0], {"is_evicted_by_drain": False}, {}, ""),
        ([0], {"status.phase": "Pending"}, {}, ""),
        ([1, 1], {}, {}, "shares a pod with another budget"),
        ([], {"controller": None}, {}, "has no controller"),
        ([], {"controller": None}, {"force": True}, ""),
    ],
)
def test_a_node_is_not_released_if_its_drain_would_be_blocked(allowed, changes, options, expected):
    pod = MagicMock(**{"spec.node_name": A1, "metadata.kubectl.return_value": ""}, **changes)
    budgets = [build_budget(count) for count in allowed]
    for budget in budgets:
        budget.format_counts.return_value = "2 of 2 pods healthy"
        budget.metadata.kubectl.return_value = "kubectl describe pdb"
    answer = budgets, [pod], {A1: DrainOptions(**options)}
    assert_check(preflight.check_budgets(build_context(A1)), [answer], expected)


@pytest.mark.parametrize(
    ("changes", "is_selected"),
    [({}, True), ({"name": "shop"}, False), ({"labels": ()}, False), ({"run_id": None}, False)],
)
def test_only_a_namespace_with_every_mark_of_a_network_test_is_removed(changes, is_selected):
    fields = {"name": f"{NETWORK_TEST_PREFIX}1", "labels": (NETWORK_TEST_LABEL,), "run_id": "1"}
    namespace = SimpleNamespace(**fields | changes)
    assert bool(network_pods.select_test_namespaces([namespace])) is is_selected


@pytest.mark.parametrize(
    ("kind", "name", "keys"),
    [
        ("ReplicaSet", "web-6d4b", ["Deployment shop/web"]),
        ("StatefulSet", "web-db", ["StatefulSet shop/web-db"]),
        ("DaemonSet", "ingress", ["DaemonSet shop/ingress"]),
        ("DaemonSet", "logs", []),
        ("Job", "backup", []),
    ],
)
def test_a_batch_protects_the_pods_that_serve_by_their_workload(kind, name, keys):
    pod = MagicMock(namespace="shop", controller=SimpleNamespace(kind=kind, name=name))
    pod.spec.restart_policy = "Always"
    deployment = MagicMock(controller=None, desired=2)
    assert list(batch._group_pods([pod], {"Deployment shop/web": deployment})) == keys


@pytest.mark.parametrize(("phase", "is_excused"), [("Pending", True), ("Lost", False)])
def test_only_a_pending_claim_counts_as_a_user_s_activity(monkeypatch, phase, is_excused):
    claim = MagicMock(phase=phase)
    monkeypatch.setattr(new_failures, "get_objects", lambda *_: [claim])
    finding = Finding("it is not bound", code="H20.claim", where=str(claim))
    assert new_failures.is_left_to_workload_gates(finding, build_context()) is is_excused


@pytest.mark.parametrize(
    ("code", "is_installer", "second_version", "is_excused"),
    [
        ("H17.crash-loop", True, "old", True),
        ("H17.crash-loop", True, "new", False),
        ("H17.crash-loop", False, "old", False),
        ("H11.memory", True, "old", False),
    ],
)
def test_only_a_chart_s_installer_may_fail_and_only_while_the_servers_differ(
    monkeypatch, *, code, is_installer, second_version, is_excused
):
    nodes = [
        SimpleNamespace(name=S1, kubelet="new"),
        SimpleNamespace(name=S2, kubelet=second_version),
    ]
    monkeypatch.setattr(new_failures.Nodes, "via_api", lambda _: SimpleNamespace(nodes=nodes))
    monkeypatch.setattr(new_failures, "is_about_chart_installer", lambda *_: is_installer)
    finding = Finding("it is broken", code=code)
    assert new_failures.is_ended_by_upgrade(finding, build_context()) is is_excused


@pytest.mark.parametrize(
    ("check_id", "after_change", "has_grace"),
    [("H17", True, False), ("H17", False, True), ("H16", True, True)],
)
def test_a_fault_after_a_change_gets_no_grace_period(
    monkeypatch, check_id, after_change, has_grace
):
    run_health_check = MagicMock(return_value=[])
    monkeypatch.setattr(context_module, "prefetch", MagicMock(return_value=NOW))
    monkeypatch.setattr(context_module.registry, "run_health_check", run_health_check)
    replace(build_context(), client=MagicMock()).check_health(check_id, after_change=after_change)
    health = run_health_check.call_args.args[0]
    assert (health.limits.transition > 0) is has_grace


@pytest.mark.parametrize(("healthy", "is_blocked"), [(2, False), (1, True)])
def test_an_unready_pod_is_evicted_only_while_its_budget_has_enough_others(healthy, is_blocked):
    budget = build_budget(0)
    budget.status.current_healthy = healthy
    pod = MagicMock()
    pod.status.find.return_value = None
    assert any(preflight._explain_blocked_eviction(pod, [budget])) is is_blocked


def test_a_record_without_a_revision_does_not_blame_the_owner_for_lost_pods():
    replica_set = MagicMock(uid="1", images=["web:1"])
    replica_set.metadata.annotations = {}
    replica_set.status.update_revision = ""
    state = WorkloadState(replica_sets=[replica_set])
    assert not state.was_changed_since(WorkloadRecord(2, 2))
    assert state.was_changed_since(WorkloadRecord(2, 2, revision="earlier"))


def test_the_cni_is_a_system_workload_in_any_namespace():
    assert workloads._is_system_workload("DaemonSet networking/cilium")
    assert not workloads._is_system_workload("DaemonSet networking/logs")


@pytest.mark.parametrize(("discovery_errors", "runs"), [((), 0), (("no answer",), 1)])
def test_a_check_is_left_out_only_if_its_part_is_known_to_be_missing(
    monkeypatch, discovery_errors, runs
):
    run_health_check = MagicMock(return_value=[])
    monkeypatch.setattr(context_module, "prefetch", MagicMock(return_value=NOW))
    monkeypatch.setattr(context_module, "explain_left_out", lambda *_: "it has no such part")
    monkeypatch.setattr(context_module.registry, "run_health_check", run_health_check)
    cluster = replace(CLUSTER, discovery_errors=discovery_errors)
    replace(build_context(cluster=cluster), client=MagicMock()).check_health("H17")
    assert run_health_check.call_count == runs


@pytest.mark.parametrize(
    ("name", "settings", "expected"),
    [
        ("rke2-snapshot-controller-crd", {}, "was deleted"),
        ("rke2-snapshot-controller-crd", {"disable": ["rke2-snapshot-controller-crd"]}, ""),
        ("rke2-snapshot-validation-webhook", {}, ""),
        ("rke2-ingress-nginx", {}, ""),
        ("rke2-ingress-nginx", {"ingress-controller": ["traefik,ingress-nginx"]}, "was deleted"),
        ("rke2-traefik-crd", {}, "was deleted"),
        ("rke2-traefik-crd", {"ingress-controller": ["none"]}, ""),
        ("rke2-canal", {}, "was deleted"),
        ("rancher-vsphere-csi", {"cloud-provider-name": ["rancher-vsphere"]}, "was deleted"),
    ],
)
def test_a_chart_may_vanish_only_if_it_is_disabled_or_retired(
    monkeypatch, name, settings, expected
):
    server = SimpleNamespace(
        role=CLUSTER.node(S1).role, read_arguments=settings.copy, read_settings=settings.copy
    )
    remaining = {"kube-system/rke2-traefik": MagicMock()}
    monkeypatch.setattr(charts, "get_nodes", lambda _: {S1: server})
    monkeypatch.setattr(charts, "_query_charts", build_query((remaining, {})))
    monkeypatch.setattr(charts, "list_pending_charts", lambda *_: [])
    monkeypatch.setattr(charts, "read_releases", lambda *_: Releases())
    context = build_context(None)
    context.baseline["charts"] = {f"kube-system/{name}": {}}
    assert_failure(run_query(MagicMock(), charts.check_charts(context)), expected)
