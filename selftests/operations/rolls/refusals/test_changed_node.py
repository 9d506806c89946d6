"""A node passes only once it runs the target and has recovered, and a roll ends only then."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from rke2_acceptance.cluster.queries.query import run_query
from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.operations.roll_checks import after, endpoint, next_node, recovery, versions
from selftests.components.texts import node_object
from selftests.operations.rolls.refusals.answers import (
    RUNNING,
    STOPPED,
    assert_check,
    assert_failure,
    build_query,
    build_response,
)
from selftests.operations.rolls.test_gate_refusals import (
    NO_ANSWER,
    PROBLEM,
    answer_with,
    build_context,
    build_members,
    run_check,
)
from selftests.operations.rolls.test_skips import CLUSTER, skip
from selftests.procedures.rolls.test_rule_refusals import A1, OLD, S1, S2, TARGET, reserved

STARTED = datetime(2026, 1, 1, 12, tzinfo=UTC)
STARTED_UNIT = replace(RUNNING, started="Thu 2026-01-01 12:00:00 UTC")
CNI = "rke2-canal"
COMPONENTS = ("etcd", "kube-apiserver", "kube-scheduler", "kube-controller-manager", "kube-proxy")


class FakePod(SimpleNamespace):
    """A pod that prints as `namespace/name`, as a real one does."""

    def __str__(self):
        return f"{self.namespace}/{self.name}"


def build_pod(name, owner=None, **changes):
    fields = {
        "namespace": "kube-system",
        "controller": owner and SimpleNamespace(kind=owner, name=name),
        "uid": "new",
        "kubelet_uid": "new",
        "images": (),
        "ready": True,
        "healthy": True,
        "finished": False,
        "deleting": False,
        "mirror": False,
        "phase": "Pending",
        "reason": "",
        "since": None,
        "restarts": 0,
        "blocking_init_container": "",
    }
    return FakePod(name=name, **fields | changes)


@pytest.mark.parametrize(
    ("binary", "unit", "process", "expected"),
    [
        (TARGET, RUNNING, TARGET, ""),
        (OLD, RUNNING, TARGET, "the rke2 binary on disk is"),
        (TARGET, STOPPED, TARGET, "expected running"),
        (TARGET, RUNNING, OLD, "RKE2 was not restarted"),
    ],
)
def test_both_the_binary_and_the_process_must_be_the_target(binary, unit, process, expected):
    assert_check(versions.check_rke2_version(build_context()), [(binary, unit, process)], expected)


@pytest.mark.parametrize("binary", [OLD, TARGET])
@pytest.mark.parametrize("is_reserved", [False, True])
def test_a_restart_is_advised_only_for_a_reserved_node(binary, is_reserved):
    events = reserved(S1) if is_reserved else []
    context = replace(build_context(S1, events), check="node.version")
    (finding,) = run_check(versions.check_rke2_version(context), (binary, RUNNING, OLD))
    assert ("restart" in finding.hint) == is_reserved
    assert ("`rke2-acceptance upgrade next`" in finding.hint) != is_reserved
    # The card of a step that is out of turn offers no rollback.
    assert (finding.code == "out-of-turn") != is_reserved


def test_an_unknown_version_of_the_process_is_inconclusive():
    with pytest.raises(InconclusiveError):
        run_check(versions.check_rke2_version(build_context()), (TARGET, RUNNING, NO_ANSWER))


@pytest.mark.parametrize(
    ("kubelet", "expected"), [(TARGET, ""), (OLD, "the kubelet is"), (None, "is not registered")]
)
def test_the_kubelet_must_report_the_target(kubelet, expected):
    registered = kubelet and SimpleNamespace(kubelet=kubelet)
    assert_check(versions.check_kubelet_version(build_context()), [registered], expected)


@pytest.mark.parametrize(
    ("version", "expected"),
    [(TARGET, ""), (OLD, "the old API server still serves"), (503, "does not report a version")],
)
def test_the_api_server_must_report_the_target(version, expected):
    assert_check(versions.check_api_version(build_context()), [version], expected)


def build_manifest(version=TARGET):
    """Return a manifest. The tag of an image that is not RKE2's own has no revision."""
    tag = f"{version.replace('+', '-')}-build20260101" if "+" in version else version
    image = f"rancher/hardened-kubernetes:{tag}"
    return SimpleNamespace(image=image, uid="new")


def build_static_pods():
    """Return the manifests, sandboxes and mirror pods of a healthy server, each by component."""
    return {
        "manifests": {name: build_manifest() for name in COMPONENTS},
        "sandboxes": {name: build_pod(f"{name}-{S1}") for name in COMPONENTS},
        "mirrors": {name: build_pod(f"{name}-{S1}") for name in COMPONENTS},
    }


@pytest.mark.parametrize(
    ("part", "component", "value", "expected"),
    [
        ("manifests", "etcd", build_manifest(OLD), ""),
        *(("manifests", name, None, f"{name} has no manifest") for name in COMPONENTS),
        ("manifests", "kube-apiserver", build_manifest(OLD), "has not rewritten it"),
        ("manifests", "kube-proxy", build_manifest("v1.36.3"), "has not rewritten it"),
        ("manifests", "kube-proxy", build_manifest("v1.36.4"), ""),
        ("manifests", "kube-proxy", build_manifest("v1.36.4+rke2r2"), "has not rewritten it"),
        ("sandboxes", "etcd", None, "is not running"),
        ("sandboxes", "etcd", build_pod(f"etcd-{S1}", ready=False), "is not running"),
        ("sandboxes", "etcd", build_pod(f"etcd-{S1}", uid="old"), "the old pod still runs"),
        ("mirrors", "etcd", None, "has not reported it"),
        ("mirrors", "etcd", build_pod(f"etcd-{S1}", kubelet_uid="old"), "has not reported it"),
        ("mirrors", "etcd", build_pod(f"etcd-{S1}", healthy=False), "is Pending"),
    ],
)
def test_each_static_pod_must_run_from_its_current_manifest(part, component, value, expected):
    parts = build_static_pods()
    del parts[part][component]
    if value:
        parts[part][component] = value
    answer = (
        parts["manifests"],
        list(parts["sandboxes"].values()),
        list(parts["mirrors"].values()),
        build_response(node_object(S1)),
    )
    assert_check(versions.check_static_pods(build_context()), [answer], expected)


@pytest.mark.parametrize(("unit", "expected"), [(RUNNING, ""), (STOPPED, "expected running")])
def test_the_service_must_run(unit, expected):
    assert_check(recovery.check_service(build_context()), [unit], expected)


def build_ready_node(reported):
    node = node_object(S1)
    condition = {
        "type": "Ready",
        "status": "True",
        "lastHeartbeatTime": reported.isoformat(),
    }
    node["status"]["conditions"] = [condition]
    return node


def build_readiness(status="True", reported=10, renewed=10):
    """Return what a node shows. The times are the seconds after the start of RKE2."""
    heartbeat = SimpleNamespace(
        node=status and SimpleNamespace(ready_status=status, kubelet=TARGET),
        lease_renewed_at=renewed and STARTED + timedelta(seconds=renewed),
    )
    node = build_ready_node(STARTED + timedelta(seconds=reported))
    return STARTED_UNIT, heartbeat, build_response(node)


@pytest.mark.parametrize(
    ("answer", "readiness", "expected"),
    [
        (build_readiness(), (), ""),
        (build_readiness(), PROBLEM, "something is wrong"),
        (build_readiness(status=None), PROBLEM, "something is wrong"),
        (build_readiness(status="False", reported=-10), PROBLEM, "something is wrong"),
        (build_readiness(renewed=None), PROBLEM, "something is wrong"),
        (build_readiness(reported=-10), (), "Ready is stale"),
        (build_readiness(renewed=-10), (), "Ready is stale"),
        (build_readiness(reported=-10, renewed=600), (), ""),
    ],
)
def test_the_node_must_have_reported_ready_since_its_restart(
    monkeypatch, answer, readiness, expected
):
    monkeypatch.setattr(recovery, "check_nodes_ready", lambda *_: readiness)
    assert_check(recovery._check_ready_since_restart(build_context()), [answer], expected)


def test_the_zero_time_is_not_a_heartbeat():
    response = build_response(build_ready_node(datetime(1, 1, 1, tzinfo=UTC)))
    with pytest.raises(ParseError, match="not a timestamp"):
        recovery.parse_ready_heartbeat(response.body.decode())


@pytest.mark.parametrize(("is_ready", "expected"), [(True, ""), (False, "is not ready")])
def test_the_node_s_own_api_server_must_be_ready(is_ready, expected):
    check = recovery.check_api_ready(build_context())
    assert_check(check, [SimpleNamespace(ready=is_ready)], expected)


@pytest.mark.parametrize(("status", "expected"), [(200, ""), (500, "cannot read Secrets")])
def test_the_node_s_own_api_server_must_decrypt_a_secret(status, expected):
    check = recovery._check_secret_readable(build_context())
    assert_check(check, [SimpleNamespace(status=status, refusal="")], expected)


@pytest.mark.parametrize("status", [401, 403, 404])
def test_a_secret_that_may_not_be_read_proves_nothing_about_the_key(status):
    check = recovery._check_secret_readable(build_context())
    with pytest.raises(InconclusiveError):
        run_check(check, SimpleNamespace(status=status, refusal=""))


@pytest.mark.parametrize(
    ("check", "part"),
    [
        (recovery.check_kubelet, "_check_ready_since_restart"),
        (recovery.check_kubelet, "check_kubelet_version"),
        (recovery.check_api_server, "check_api_version"),
        (recovery.check_api_server, "check_api_ready"),
        (recovery.check_api_server, "_check_secret_readable"),
    ],
)
def test_a_combined_check_fails_with_any_of_its_parts(monkeypatch, check, part):
    for name in (
        "_check_ready_since_restart",
        "check_kubelet_version",
        "check_api_version",
        "check_api_ready",
        "_check_secret_readable",
    ):
        monkeypatch.setattr(recovery, name, build_query(PROBLEM if name == part else ()))
    assert run_query(MagicMock(), check(build_context())) == PROBLEM


@pytest.mark.parametrize(
    ("ready_by_name", "degraded", "expected"),
    [
        ({CNI: True, "logs": True}, [], ""),
        ({"logs": True}, [], "has no pod of the CNI"),
        ({CNI: False}, [], "the CNI pod of DaemonSet"),
        ({CNI: False}, [f"kube-system/{CNI}"], "the CNI pod of DaemonSet"),
        ({CNI: True, "logs": False}, [], "DaemonSet kube-system/logs"),
        ({CNI: True, "logs": False}, ["kube-system/logs"], ""),
    ],
)
def test_the_pods_of_the_daemon_sets_must_be_ready(ready_by_name, degraded, expected):
    pods = [build_pod(name, "DaemonSet", healthy=ready) for name, ready in ready_by_name.items()]
    context = build_context(facts={"degraded_daemon_sets": degraded})
    assert_check(recovery.check_daemon_set_pods(context), [pods], expected)


@pytest.mark.parametrize(
    ("registered", "cordoned_before", "expected"),
    [
        (SimpleNamespace(unschedulable=False), [], ""),
        (SimpleNamespace(unschedulable=True), [S1], ""),
        (SimpleNamespace(unschedulable=True), [S2], "is still cordoned"),
        (None, [S1], "is not registered"),
    ],
)
def test_the_node_must_be_schedulable_again(registered, cordoned_before, expected):
    context = build_context(facts={"cordoned": cordoned_before})
    assert_check(recovery.check_uncordoned(context), [registered], expected)


def build_registered(ready_since):
    condition = SimpleNamespace(status="True", since=ready_since)
    return SimpleNamespace(get_condition=lambda _: condition)


@pytest.mark.parametrize(
    ("unit", "ready_since", "expected"),
    [
        (STARTED_UNIT, "noon", ""),
        (replace(STARTED_UNIT, started="later"), "noon", "RKE2 restarted"),
        (replace(STARTED_UNIT, restarts=1), "noon", "RKE2 restarted"),
        (STARTED_UNIT, "later", "the node stopped being Ready"),
    ],
)
def test_a_restart_between_two_samples_is_noticed(unit, ready_since, expected):
    detector = recovery._RestartDetector()
    assert_check(detector(build_context()), [(STARTED_UNIT, build_registered("noon"))], "")
    assert_check(detector(build_context()), [(unit, build_registered(ready_since))], expected)


def test_a_sample_without_the_node_object_does_not_rule_out_a_restart():
    with pytest.raises(InconclusiveError):
        run_check(recovery._RestartDetector()(build_context()), (STARTED_UNIT, NO_ANSWER))


def settle(monkeypatch, interruptions, restarts=()):
    """Let the node settle, with these results of its attempts. Return the mock of the wait."""
    remaining = iter(interruptions)

    def watch(_context, detector):
        detector.restarts = restarts
        return next(remaining)

    wait = MagicMock()
    monkeypatch.setattr(recovery, "wait_until", wait)
    monkeypatch.setattr(recovery, "_watch", watch)
    recovery.require_settled(build_context())
    return wait


def test_each_attempt_to_settle_first_waits_for_a_healthy_node(monkeypatch):
    wait = settle(monkeypatch, [PROBLEM, NO_ANSWER, ()])
    assert [call.args[2:] for call in wait.call_args_list] == [(recovery.check_node,)] * 3


def test_a_node_that_restarts_while_it_settles_gets_no_second_attempt(monkeypatch):
    with pytest.raises(CheckFailedError, match="something is wrong"):
        settle(monkeypatch, [PROBLEM, ()], restarts=PROBLEM)


@pytest.mark.parametrize(
    ("interruption", "error_type"), [(PROBLEM, CheckFailedError), (NO_ANSWER, InconclusiveError)]
)
def test_a_node_that_is_interrupted_three_times_has_not_settled(
    monkeypatch, interruption, error_type
):
    with pytest.raises(error_type):
        settle(monkeypatch, [interruption] * 3)


@pytest.mark.parametrize(
    ("is_named", "readiness", "expected"),
    [(True, (), ""), (True, PROBLEM, "something is wrong"), (False, (), "is not valid for")],
)
def test_the_server_must_work_behind_the_shared_endpoint(
    monkeypatch, is_named, readiness, expected
):
    monkeypatch.setattr(endpoint, "check_api_ready", lambda *_: readiness)
    names = [CLUSTER.network.endpoint.host if is_named else "other.example"]
    assert_check(endpoint.check_endpoint(build_context()), [names, "ok"], expected)


@pytest.mark.parametrize(
    ("running", "broken", "events", "expected"),
    [
        ([TARGET], None, [], ""),
        ([OLD], None, [], f"static pods of {A1} run"),
        ([OLD, TARGET], None, [], f"static pods of {A1} run"),
        ([OLD], None, [skip(A1)], ""),
        ([TARGET], S2, [], "something is wrong"),
        ([TARGET], A1, [], "something is wrong"),
    ],
)
def test_a_roll_ends_only_if_every_node_runs_the_target(
    monkeypatch, *, running, broken, events, expected
):
    def check_version(context):
        return build_query(PROBLEM if context.node.name == broken else ())()

    nodes = SimpleNamespace(subquery=build_query(SimpleNamespace(nodes=[])))
    monkeypatch.setattr(after.Nodes, "via_api", nodes)
    monkeypatch.setattr(after, "query_versions", build_query({A1: running}))
    monkeypatch.setattr(after, "VERSION_CHECKS", [check_version])
    monkeypatch.setattr(after.versions, "check_rke2_version", check_version)
    findings = run_query(MagicMock(), after.check_versions(build_context(None, events)))
    assert_failure(findings, expected)


@pytest.mark.parametrize(
    ("labels", "taints", "expected"),
    [
        ({"tier": "db"}, ["db:NoSchedule"], ""),
        ({"tier": "web"}, ["db:NoSchedule"], "has lost the label tier=db"),
        ({"tier": "db"}, [], "has lost the taint"),
        ({"tier": "db"}, ["db:NoSchedule", "new:NoExecute"], "has the new taint"),
    ],
)
def test_a_roll_ends_only_if_the_nodes_kept_their_labels_and_taints(
    monkeypatch, labels, taints, expected
):
    monkeypatch.setattr(after, "get_labels", lambda _: labels)
    monkeypatch.setattr(after, "get_taints", lambda _: taints)
    recorded = {"labels": {"tier": "db"}, "taints": ["db:NoSchedule"]}
    context = replace(build_context(None), baseline={"nodes": {A1: recorded}})
    nodes = SimpleNamespace(nodes=[SimpleNamespace(name=A1)])
    assert_check(after.check_labels_and_taints(context), [nodes], expected)


def test_a_server_that_cannot_take_over_the_vip_is_named():
    answer = ([STOPPED, STOPPED], [False, False])
    (finding,) = run_check(next_node.check_other_vip_holder(build_context()), answer)
    assert "inactive (dead)" in finding


@pytest.mark.parametrize(
    ("check", "version_checks"),
    [
        (recovery.check_node, {"check_rke2_version", "check_api_version"}),
        (recovery._check_running_node, set()),
    ],
)
def test_the_settling_repeats_the_checks_of_the_node(monkeypatch, check, version_checks):
    def list_names(_context, checks):
        return {getattr(part, "func", part).__name__ for part in checks}

    monkeypatch.setattr(recovery, "find_first_cause", list_names)
    assert check(build_context()) == version_checks | {
        "check_voter",
        "check_service",
        "check_kubelet",
        "check_static_pods",
        "check_api_ready",
        "_check_secret_readable",
        "check_daemon_set_pods",
        "check_uncordoned",
    }


def watch_node(monkeypatch, *, pod=(), restarts=0, detected=(), health=()):
    """Take two samples. The arguments describe the second one, and the first one is healthy."""
    pods = [[build_pod("pod", restarts=count, **dict(pod))] for count in (0, restarts)]

    def answer_in_turn(*results):
        next_result = MagicMock(side_effect=results)
        return lambda *_: answer_with(next_result())

    def wait(observe, until, **_):
        for _attempt in range(2):
            if until(sample := observe()):
                return sample
        raise CheckFailedError("it timed out")

    monkeypatch.setattr(recovery.Pods, "bound_to", SimpleNamespace(subquery=answer_in_turn(*pods)))
    monkeypatch.setattr(recovery, "_check_running_node", answer_in_turn((), health))
    context = replace(build_context(), client=MagicMock(), wait=wait)
    return recovery._watch(context, answer_in_turn((), detected))


@pytest.mark.parametrize(
    ("second_sample", "expected"),
    [
        ({}, ""),
        ({"health": PROBLEM}, "something is wrong"),
        ({"detected": PROBLEM}, "something is wrong"),
        ({"restarts": 1, "pod": {"mirror": True}}, "has restarted"),
        ({"restarts": 1, "pod": {"owner": "DaemonSet"}}, "has restarted"),
        ({"restarts": 1, "pod": {"owner": "ReplicaSet"}}, ""),
    ],
)
def test_a_sample_that_fails_interrupts_the_settling(monkeypatch, second_sample, expected):
    assert_failure(watch_node(monkeypatch, **second_sample), expected)


def test_a_sample_that_cannot_be_taken_interrupts_the_settling(monkeypatch):
    assert watch_node(monkeypatch, health=InconclusiveError("no answer")) == NO_ANSWER


@pytest.mark.parametrize(("changed", "expected"), [({}, ""), ({"is_learner": True}, "a learner")])
def test_a_roll_ends_only_with_a_healthy_etcd(changed, expected):
    assert_check(after.check_etcd(build_context(None)), [build_members({S2: changed})], expected)


def test_a_roll_ends_only_if_the_servers_agree_on_their_encryption(monkeypatch):
    monkeypatch.setattr(after, "check_servers_agree", lambda *_: PROBLEM)
    check = after.check_encryption_hashes(build_context(None))
    assert run_check(check, SimpleNamespace(statuses={})) == PROBLEM
