"""One outage is one problem that names its culprit, whether that refuses, hangs or vanishes."""

import json

import pytest

from selftests.operations.discovery.test_api_down import run_checks
from selftests.operations.health.cluster_changes import (
    WORKER,
    api_answers,
    condition,
    controller,
    put,
)
from selftests.operations.health.harness import delete, fault, reply
from selftests.operations.health.node_changes import SERVER, configure, metrics
from selftests.operations.health.test_shared_causes import find_problems

CHECKS = ["H8", "H10", "H13", "H16", "H35"]
FROZEN_RUNTIME = reply(WORKER, "crictl", stderr="rpc error: code = DeadlineExceeded", rc=1)
HOOK = "policy.example.com"
CALL_ERROR = f'Internal error occurred: failed calling webhook "{HOOK}": '
PROXY = "/services/https:rke2-coredns-rke2-coredns:8443/proxy/"
CLOSED = api_answers(PROXY, "dial tcp 10.42.0.9:8443: connect: connection refused", 503)
OPEN = api_answers(PROXY, "404 page not found", 404)
FORBIDDEN = api_answers(PROXY, '{"kind":"Status"}', 403)


def vanish(node):
    return [fault("host-down", host=node), fault("etcd-member-down", node=node)]


def freeze(node):
    return [fault("etcd-member-down", node=node), reply(node, ":2381/|/readyz", rc=28)]


def stop(node):
    return [fault("etcd-member-down", node=node), fault("server-stopped", node=node)]


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("outage", "code"),
    [(vanish, "H10.unreachable"), (freeze, "H10.unresponsive"), (stop, "H13.stopped")],
)
def test_one_dead_server_is_one_problem(lab, outage, code):
    (problem,) = find_problems(lab, CHECKS, *outage(SERVER), fault("node-ready", node=SERVER))
    assert problem.main.id == f"{code} {SERVER}"


@pytest.mark.thorough
@pytest.mark.parametrize("outage", [vanish, freeze, stop])
def test_lost_quorum_is_one_problem_that_does_not_blame_the_survivor(lab, outage):
    (problem,) = find_problems(lab, CHECKS, *outage("rke-cp02"), *outage("rke-cp03"))
    assert problem.main.code == "H10.quorum"
    advice = " ".join(problem.main.fix)
    assert advice.index("brought back") < advice.index("--keep-data") < advice.index("a snapshot")
    assert "rke-cp02, rke-cp03" in problem.main.headline
    assert "rke-cp01" not in problem.main.headline


def remove_member(node):
    return [fault("etcd-member-missing", node=node), fault("etcd-member-down", node=node)]


def test_servers_that_a_lone_member_does_not_list_keep_their_databases(lab):
    changes = [*remove_member("rke-cp02"), *remove_member("rke-cp03")]
    problems = find_problems(lab, ["H8", "H10"], *changes)
    assert [problem.main.id for problem in problems] == [
        "H10.member rke-cp02",
        "H10.member rke-cp03",
    ]
    (notice,) = problems[0].main.fix
    assert "Check first whether the running cluster has your Nodes" in notice


def test_a_server_that_a_healthy_cluster_has_removed_is_told_how_to_rejoin(lab):
    (problem,) = find_problems(lab, ["H8", "H10"], *remove_member("rke-cp03"))
    assert problem.main.id == "H10.member rke-cp03"
    steps = problem.main.fix
    assert "`server: https://10.72.0.22:9345`" in steps[0]
    assert [step.split()[3:5] for step in steps[1:]] == [
        ["systemctl", "stop"],
        ["mv", "-T"],
        ["systemctl", "start"],
    ]


def test_the_stopped_unit_of_a_removed_server_has_no_card_of_its_own(lab):
    changes = [*remove_member(SERVER), fault("server-stopped", node=SERVER)]
    (problem,) = find_problems(lab, ["H10", "H13"], *changes)
    assert "no member of the running cluster" in problem.main.headline
    assert "H13.stopped" in {finding.code for finding in problem.symptoms}


@pytest.mark.parametrize(
    ("changes", "code"),
    [
        ([fault("etcd-member-down", node=SERVER)], "H10.stopped"),
        ([*remove_member(SERVER), reply(SERVER, "test -d .*/member/wal", rc=1)], "H10.stopped"),
        ([*remove_member(SERVER), delete("Node", name=SERVER)], "H10.member"),
    ],
    ids=["still a member", "no database", "unknown to the running cluster"],
)
def test_no_other_server_is_told_to_set_its_database_aside(lab, changes, code):
    findings = lab.run("H10", *changes).findings
    assert code in {finding.code for finding in findings}
    assert not any("mv -T" in step for finding in findings for step in finding.fix)


def test_servers_that_only_refuse_ssh_have_not_lost_quorum(lab):
    changes = [fault("ssh-refused", host=node) for node in ("rke-cp02", "rke-cp03")]
    assert lab.run("H10", *changes).codes == {"H10.unknown"}


def test_the_only_known_server_names_its_silent_peers(tmp_path):
    members = [{"id": 9 + number, "name": f"server-{number}-0123abcd"} for number in range(1, 5)]
    series = (
        'etcd_server_has_leader 0\netcd_server_id{server_id="a"} 1\n'
        'etcd_network_active_peers{Local="a",Remote="b"} 1\n'
        'etcd_network_active_peers{Local="a",Remote="c"} 0\n'
    )
    changes = reply("*", "2380/members", json.dumps(members)), reply("*", "2381/metrics", series)
    result = run_checks(tmp_path, ["H10"], *changes)["H10"]
    assert result.findings[0].observed.endswith("does not answer on server-3, server-4")
    (command,) = result.findings[0].diagnose
    assert "grep -h prober /var/log/pods/kube-system_etcd-" in command


def test_an_api_server_that_hangs_fails(lab):
    result = lab.run("H35", reply(SERVER, "/readyz", rc=28))
    assert result.levels == {f"H35.not-ready {SERVER}": "FAIL"}


@pytest.mark.thorough
def test_a_frozen_containerd_explains_a_node_that_is_not_ready(lab):
    not_ready = fault("node-not-ready", node=WORKER)
    (problem,) = find_problems(lab, ["H13", "H16"], FROZEN_RUNTIME, not_ready)
    assert problem.main.id == f"H13.runtime {WORKER}"


@pytest.mark.thorough
def test_another_container_runtime_is_left_out(lab):
    setting = configure("container-runtime-endpoint: unix:///run/crio/crio.sock\n", WORKER)
    assert lab.run("H13", FROZEN_RUNTIME, setting).findings == []


def test_a_slow_disk_explains_static_pods_that_crash(lab):
    crashes = fault("pods-crash-loop", label="component=kube-controller-manager")
    (problem,) = find_problems(lab, ["H9", "H17"], metrics(fsyncs=(900, 10_000)), crashes)
    assert problem.main.code == "H9.fsync"
    assert "H17.crash-loop" in {finding.code for finding in problem.symptoms}


def webhook(service="rke2-coredns-rke2-coredns"):
    backend = {"service": {"namespace": "kube-system", "name": service, "port": 8443}}
    hooks = [{"name": HOOK, "clientConfig": backend}]
    return put("ValidatingWebhookConfiguration", "policy", webhooks=hooks)


def calls(rejected, total, error_type="calling_webhook_error"):
    prefix = "apiserver_admission_webhook"
    text = (
        f'{prefix}_rejection_count{{error_type="{error_type}",name="{HOOK}"}} {rejected}\n'
        f'{prefix}_request_total{{name="{HOOK}"}} {total}\n'
    )
    return reply(SERVER, "6443/metrics", text)


def blocked_deployment(reason):
    failure = condition("ReplicaFailure", "True", message=CALL_ERROR + reason)
    return controller("Deployment", availableReplicas=0, **failure)


@pytest.mark.parametrize(
    ("changes", "levels"),
    [
        pytest.param([calls(1, 900), CLOSED], ["FAIL"], id="closed port"),
        pytest.param([calls(9, 900), OPEN], [], id="earlier outage"),
        pytest.param([calls(9, 9), OPEN], ["WARN"], id="not called since its repair"),
        pytest.param([calls(9, 9), FORBIDDEN], ["FAIL"], id="no probe and no success"),
        pytest.param([calls(9, 9, "no_error"), FORBIDDEN], [], id="denials"),
        pytest.param([blocked_deployment("x509: expired"), OPEN], ["FAIL"], id="certificate"),
        pytest.param([blocked_deployment("refused"), OPEN], [], id="stale condition"),
    ],
)
def test_a_webhook_with_ready_pods(lab, changes, levels):
    assert list(lab.run("H21", webhook(), *changes).levels.values()) == levels


def test_a_webhooks_failure_records_its_failed_calls(lab):
    (failure,) = lab.run("H21", webhook(), calls(3, 900), CLOSED).findings
    assert failure.occurrences == 3


@pytest.mark.parametrize(
    ("hook", "code"), [(webhook(), "H21.unreachable"), (webhook("gone"), "H21.no-endpoint")]
)
def test_a_deployment_behind_a_dead_webhook_is_an_effect(lab, hook, code):
    (problem,) = find_problems(lab, ["H21", "H30"], hook, CLOSED, blocked_deployment("refused"))
    assert problem.main.code == code
    assert [finding.where for finding in problem.symptoms] == ["shop/web"]


def test_a_stateful_set_names_the_webhook_in_an_event(lab):
    involved = {"kind": "StatefulSet", "namespace": "shop", "name": "web"}
    event = put(
        "Event", "shop/web.a", reason="FailedCreate", message=CALL_ERROR, involvedObject=involved
    )
    stuck = controller("StatefulSet", availableReplicas=0, readyReplicas=0)
    (problem,) = find_problems(lab, ["H21", "H30"], webhook("gone"), stuck, event)
    assert [finding.where for finding in problem.symptoms] == ["shop/web"]


def test_a_containerd_that_never_greets_crictl_hangs(lab):
    error = (
        'rpc error: code = Unavailable desc = connection error: desc = "error reading server '
        "preface: read unix @->/run/k3s/containerd/containerd.sock: "
        'use of closed network connection"'
    )
    result = lab.run("H13", reply(WORKER, "crictl", stderr=error, rc=1))
    assert (result.codes, "containerd hangs" in result.text) == ({"H13.runtime"}, True)
