"""An acceptance outlasts what is incidental to a fault, and ends at any further fault."""

import json
from dataclasses import replace
from datetime import UTC, datetime
from functools import cache
from pathlib import Path

import pytest

from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.cluster.queries.findings import Finding, combine_findings, format_findings
from rke2_acceptance.cluster.queries.kube.pods import parse_selected_pods
from rke2_acceptance.common.findings.verdicts import CheckFailedError
from rke2_acceptance.common.messages.incidentals import mask_counters, mask_generated_values
from rke2_acceptance.components.cilium import connectivity, connectivity_history, endpoints, status
from rke2_acceptance.components.cilium.connectivity_report import ConnectivityParser
from rke2_acceptance.components.pods.system_components import check_pods_ready
from rke2_acceptance.components.workers.drain import build_not_evicted_finding
from rke2_acceptance.procedures.gates import get_gate
from rke2_acceptance.session.fault_identities import describe_change
from rke2_acceptance.session.outcomes import GateAttempt
from rke2_acceptance.session.records import serialize_failure
from selftests.session.suite import WETOPI

load_cluster = cache(lambda: load_inventory(Path(WETOPI)))
SUFFIXES = ("bcdfg", "x2z4q")


def serialize(findings, revised=()):
    attempt = GateAttempt(get_gate("E.0"), None, "E.0", datetime.now(UTC))
    error = CheckFailedError(format_findings(findings))
    attempt.errors["call"] = error
    if revised:
        attempt.set_findings(error, revised)
    return serialize_failure(attempt, load_cluster())


def covers(accepted, found):
    return not describe_change(serialize(accepted), serialize(found))


def declare(*faults):
    return [Finding("wrong", identity=faults)]


def make_pod(day, node="rke-cp01", owner="DaemonSet", reason=""):
    state = {"waiting": {"reason": reason or ("CrashLoopBackOff", "Error")[day]}}
    reference = {"apiVersion": "apps/v1", "kind": owner, "name": "web", "uid": "1"}
    metadata = {"namespace": "shop", "name": f"web-{SUFFIXES[day]}", "uid": str(day)}
    container = {"name": "web", "ready": False, "restartCount": 3 + day * 200, "state": state}
    condition = {
        "type": "Ready",
        "status": "False",
        "lastTransitionTime": f"2027-01-0{day + 1}T10:00:00Z",
    }
    pod = {
        "metadata": metadata | {"ownerReferences": [reference]},
        "spec": {"nodeName": node, "containers": [{"name": "web", "image": "web"}]},
        "status": {"phase": "Running", "conditions": [condition], "containerStatuses": [container]},
    }
    return parse_selected_pods(json.dumps({"kind": "PodList", "items": [pod]})).pods[0]


def fail_connections(names, day):
    client = f"cilium-test-1/client-64d966fcbd-{SUFFIXES[day]} (10.64.3.{day + 5})"
    parser = ConnectivityParser()
    for line in (
        "📋 Test Report [cilium-test-1]",
        f"❌ 1/75 tests failed ({len(names)}/600 actions), 40 tests skipped, 1 scenarios skipped:",
        "Test [no-policies]:",
        *(
            f"🟥 no-policies/pod-to-world:http-{day}: {client} -> {name} ({name}:80)"
            for name in names
        ),
    ):
        parser.feed_line(line)
    return connectivity.check_connectivity_passed(parser.build_report(1))


def fail_endpoints(names, day):
    pods = [
        endpoints.RunningPod(
            f"shop/{name}-{SUFFIXES[day]}", "", (f"10.64.{day}.{index}",), "rke-cp01", False, False
        )
        for index, name in enumerate(names)
    ]
    return endpoints.check_pods_have_endpoints(endpoints.PodNetwork(pods, {}, {}), load_cluster())


def fail_controllers(names, day, node="rke-cp01"):
    pod = f"cilium-{SUFFIXES[day]}"
    errors = [f"controller {name} is failing since {day}h2m3s ({day + 1}x): EOF" for name in names]
    report = status.CiliumStatusReport(
        {"cilium": {pod: status.ReportedProblems(errors)}},
        pod_identities={pod: f"pod {pod} on {node}"},
    )
    return list(status.check_no_reported_problems(report, load_cluster()))


def fail_pods(names, day):
    return check_pods_ready([make_pod(day, name) for name in names], "web")


def fail_evictions(names, day):
    pod = make_pod(day)
    pods = [replace(pod, namespace=name) for name in names]
    return [build_not_evicted_finding(pods, load_cluster().workers[0])]


@pytest.mark.parametrize(
    "fail", [fail_connections, fail_endpoints, fail_controllers, fail_pods, fail_evictions]
)
def test_a_summary_identifies_each_of_its_faults(fail):
    names = [f"name{number}" for number in range(12)]
    accepted = fail(names, 0)
    assert covers(accepted, fail(names[::-1], 1))
    assert covers(accepted, fail(names[1:], 1))
    assert not covers(accepted, fail([*names, "other"], 0))
    assert not covers(accepted, fail([*names[:-1], "other"], 0))


def test_the_same_error_of_another_agent_is_another_fault():
    assert not covers(fail_controllers("a", 0), fail_controllers("a", 1, "rke-cp02"))


def test_a_replica_may_move_but_no_further_one_may_fail():
    first = make_pod(0, "rke-cp01", "ReplicaSet")
    second = make_pod(1, "rke-cp02", "ReplicaSet")
    without_image = make_pod(0, "rke-cp01", "ReplicaSet", "ErrImagePull")
    accepted = check_pods_ready([first], "web")
    assert covers(accepted, check_pods_ready([second], "web"))
    assert not covers(accepted, check_pods_ready([first, second], "web"))
    assert not covers(accepted, check_pods_ready([without_image], "web"))


@pytest.mark.parametrize(
    "template",
    [
        "pod `dns-2027010{0}t120000z-3fa2b{0}` is Pending",
        "pod `shop/backup-2893456{0}-bcdf{0}` failed at 2027-01-0{0}T10:00:00Z",
        "coredns-64d966fcb{0}-bcdf{0}: read udp 10.64.0.{0}:4321{0}->10.72.0.1:53",
        "pvc-6c4f1d3e-8a07-4b5c-9d21-0f5e7a9b3c6{0} is left over",
    ],
)
def test_generated_values_do_not_count(template):
    assert covers([template.format(2)], [template.format(4)])
    assert covers(*(combine_findings(["wrong"], [template.format(digit)]) for digit in (2, 4)))


@pytest.mark.parametrize(
    "text",
    [
        "v1.35.2, 2 of 3 replicas, 20% loss, after 60 s",
        "10.72.0.12:6443, podCIDR 10.64.2.0/24 and bc:24:11:22:22:22",
        "pod `etcd-rke-wrk24`, pod `db-2` and Secret repo-infra-https",
        "clusterID 6c4f1d3e-8a07-4b5c-9d21-0f5e7a9b3c64",
    ],
)
def test_judged_values_and_chosen_names_are_kept(text):
    assert mask_generated_values(text, ["rke-wrk24"], [load_cluster().network.pods]) == text


def test_an_error_keeps_its_status_port_and_image():
    text = f"k8s: HTTP 503 from 10.72.0.1:6443 for web@sha256:{'a' * 64}, exit code 28"
    assert mask_counters(text) == text


@pytest.mark.parametrize(
    "build",
    [
        lambda last: declare("long " * 1000 + last),
        lambda last: declare(*map(str, range(1000)), last),
        lambda last: [*map(str, range(51)), last],
        lambda last: [Finding("wrong", details=[*map(str, range(51)), last])],
    ],
    ids=["long identity", "many identities", "many findings", "many details"],
)
def test_what_is_too_long_for_the_log_is_still_compared(build):
    assert len(json.dumps(serialize(build("one")))) < 4000
    assert covers(build("one"), build("one"))
    assert not covers(build("one"), build("two"))


def test_an_identity_with_a_secret_is_not_stored_and_matches_no_other():
    accepted = declare("https://ada:hunter2hunter2@git.example/a")
    assert "hunter2" not in json.dumps(serialize(accepted))
    assert not covers(accepted, declare("https://ada:swordfish1234@git.example/a"))


def test_what_the_examination_adds_does_not_count():
    examined = Finding("wrong", details=["logged 3 minutes ago: EOF…"], symptom_of=["other"])
    assert not describe_change(serialize(["wrong"]), serialize(["wrong"], [examined]))


def test_a_record_of_release_0_8_is_compared_by_its_text():
    old = serialize(fail_connections("a", 0))
    del old["identities"], old["text_digest"]
    assert not describe_change(old, serialize(fail_connections("a", 0)))
    assert describe_change(old, serialize(fail_connections("ab", 0)))


def test_a_record_of_release_0_8_does_not_cover_as_many_other_findings():
    old = serialize(["the disk is full"])
    del old["identities"], old["text_digest"]
    assert describe_change(old, serialize(["the key is exposed"]))


def find_log_errors(day, node, announced=1):
    pod = make_pod(day, node)
    heading = f"Found {announced} logs in default/{pod} (web) matching list of errors:"
    line = f'time=2027-01-0{day + 1}T10:00:00Z level=error msg="no route" ({day + 1} occurrences)'
    failure = connectivity_history.ReportedFailure(connectivity_history.LOG_TEST, heading, [line])
    before = connectivity_history.CiliumState(datetime(2027, 1, 1, tzinfo=UTC), (pod,), {})
    return connectivity_history.check_no_new_log_errors([failure], before, None)


def test_an_error_in_ciliums_log_is_accepted_only_on_its_own_node():
    accepted = find_log_errors(0, "rke-cp01")
    assert covers(accepted, find_log_errors(1, "rke-cp01"))
    assert not covers(accepted, find_log_errors(1, "rke-cp02"))


def test_errors_in_ciliums_log_that_were_only_counted_do_not_stay_accepted():
    findings = find_log_errors(0, "rke-cp01", announced=2)
    assert not covers(findings, findings)
