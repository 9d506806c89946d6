"""H25 and H26 fail when Cilium is broken, and pass while it is only busy."""

import json
from datetime import date, timedelta

import pytest

from rke2_acceptance.cluster.inventory.cluster import Waiver
from rke2_acceptance.lab.components.cilium import cilium
from rke2_acceptance.lab.components.cilium.cilium import find_agent_pod
from rke2_acceptance.operations.health.checks.cilium import check_cilium, check_lost_events
from selftests.components.captured import find_capture_by_title
from selftests.operations.health.harness import fault, merge, reply, timestamp
from selftests.operations.health.test_api_only import LOGIN

BASTION, WORKER = "wetopi-ops01", "rke-platform02"
AGENTS = "workload kube-system/cilium"


def h25(lab, *changes, **options):
    return lab.run("H25", *changes, parts=[check_cilium], **options)


def h26(lab, *changes, **options):
    return lab.run("H26", *changes, parts=[check_lost_events], **options)


def real_status(title, old="", new=""):
    """Answer with a report of the real CLI, in which the first `old` is replaced."""
    capture = find_capture_by_title("cilium-cli-0.19.1.out", title)
    assert old in capture.stdout
    stdout = capture.stdout.replace(old, new, 1)
    return reply(BASTION, "cilium status", stdout, stderr=capture.stderr, rc=capture.rc)


def agent_on_worker(patch):
    return merge("Pod", patch, namespace="kube-system", labels={"k8s-app": "cilium"}, on=WORKER)


def agent_not_ready(minutes, reason="PodInitializing"):
    ready = {"type": "Ready", "status": "False", "lastTransitionTime": timestamp(minutes=minutes)}
    container = {"name": "cilium-agent", "ready": False, "state": {"waiting": {"reason": reason}}}
    return agent_on_worker({"status": {"conditions": [ready], "containerStatuses": [container]}})


def configure(data):
    return merge("ConfigMap", {"data": data}, namespace="kube-system", name="cilium-config")


def ready_for(seconds, **selection):
    ready = {"type": "Ready", "status": "True", "lastTransitionTime": timestamp(seconds=seconds)}
    patch = {"status": {"conditions": [ready]}}
    return merge("Pod", patch, namespace="kube-system", labels={"k8s-app": "cilium"}, **selection)


def waiver(subject):
    return (Waiver("H25", subject, "Ada", date.max),)


@pytest.mark.thorough
def test_a_healthy_cluster_passes_and_records_its_values(lab):
    result = h25(lab)
    assert (result.verdict, result.findings) == ("PASS", [])
    assert result.value("cilium_ready_pods", "cilium") == 6
    assert result.value("pod_addresses_used", WORKER) == pytest.approx(100 * 5 / 254, abs=0.01)
    assert result.value("cilium_identities") == 1
    assert result.value("pod_network_unreachable_nodes") == 0


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("title", "failure", "cause"),
    [
        ("well", None, ""),
        ("one endpoint regenerates", None, ""),
        ("an agent in CrashLoopBackOff", "H25.error kube-system/cilium", "cilium-58fvd"),
        (
            "the same state; the CLI cancelled itself",
            "H25.error kube-system/cilium",
            "cilium-58fvd",
        ),
        ("no DaemonSet", "H25.missing kube-system/cilium", "no DaemonSet"),
        ("not installed", "H25.missing kube-system/cilium", "no DaemonSet"),
        ("hubble-relay scaled to 0", "H25.missing kube-system/hubble-relay", "scaled to 0"),
        ("cilium-operator scaled to 0", "H25.missing kube-system/cilium-operator", "scaled to 0"),
        ("cilium-operator deleted", "H25.missing kube-system/cilium-operator", "does not exist"),
    ],
)
def test_real_reports(lab, title, failure, cause):
    result = h25(lab, real_status(title))
    reported = [key for key, level in result.levels.items() if level != "UNKNOWN"]
    assert (result.verdict, reported) == (("FAIL", [failure]) if failure else ("PASS", []))
    assert cause in result.text


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("change", "finding", "level"),
    [
        (fault("hubble-disabled"), "H25.missing kube-system/hubble-relay", "FAIL"),
        (fault("hubble-relay-down"), "H25.error kube-system/hubble-relay", "FAIL"),
        (fault("agent-ails"), "H25.error rke-cp02", "FAIL"),
        (fault("agent-ails", state="Warning"), "H25.warning rke-cp02", "WARN"),
        (fault("endpoint-health-off"), "H25.probes-disabled cilium", "WARN"),
        (
            real_status("one endpoint regenerates", "regenerating", "not-ready"),
            "H25.warning kube-system/cilium",
            "WARN",
        ),
        (
            real_status("well", '"Desired": 6', '"Desired": 3'),
            "H25.missing kube-system/cilium",
            "FAIL",
        ),
        (reply(BASTION, "cilium status", rc=124), f"H25.unknown {BASTION}", "UNKNOWN"),
        (reply(WORKER, "/4240", rc=1), f"H25.unknown {WORKER}", "UNKNOWN"),
        (fault("cilium-old-setting"), "H25.old-settings rke-cp02", "FAIL"),
        (fault("cilium-old-setting", key="cluster-name"), "H25.old-settings rke-cp02", "WARN"),
        (configure({"enable-policy": "never"}), "H25.policies cilium", "FAIL"),
        (configure({"policy-audit-mode": "true"}), "H25.policies cilium", "FAIL"),
        (configure({"enable-k8s-networkpolicy": "false"}), "H25.policies cilium", "FAIL"),
    ],
)
def test_each_problem_gives_one_finding(lab, change, finding, level):
    assert h25(lab, change).levels == {finding: level}


@pytest.mark.thorough
def test_a_call_that_hangs_once_is_retried(lab):
    assert h25(lab, reply(BASTION, "cilium status", rc=124, times=1)).verdict == "PASS"


@pytest.mark.thorough
def test_an_agent_that_is_starting_is_no_finding(lab):
    assert h25(lab, agent_not_ready(minutes=2)).findings == []
    assert h26(lab, agent_not_ready(minutes=2)).findings == []


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("minutes", "reason"), [(20, "PodInitializing"), (1, "CrashLoopBackOff"), (1, "ErrImagePull")]
)
def test_an_agent_that_does_not_start_is_one_cause(lab, minutes, reason):
    result = h25(lab, agent_not_ready(minutes, reason))
    assert result.levels[f"H25.error {WORKER}"] == "FAIL"
    for finding in result.findings:
        assert AGENTS in {finding.cause, *finding.symptom_of}
        assert f"node {WORKER}" in finding.symptom_of


@pytest.mark.thorough
@pytest.mark.parametrize("node", ["rke-cp01", WORKER])
def test_a_broken_tunnel_is_reported_for_the_node_that_is_cut_off(lab, node):
    result = h25(lab, fault("tunnel-blocked", node=node))
    assert result.levels == {f"H25.pod-network {node}": "FAIL"}


@pytest.mark.thorough
def test_a_wrong_address_of_a_ciliumnode_warns_or_explains_the_failure(lab):
    spec = {"addresses": [{"type": "InternalIP", "ip": "10.72.0.20"}]}
    wrong_address = merge("CiliumNode", {"spec": spec}, name="rke-cp02")
    assert h25(lab, wrong_address).levels == {"H25.node-address rke-cp02": "WARN"}
    (finding,) = h25(lab, wrong_address, fault("tunnel-blocked", node="rke-cp02")).findings
    assert finding.code == "H25.pod-network"
    assert "has the address 10.72.0.20, but its Node has 10.72.0.22" in finding.details[0]


@pytest.mark.thorough
@pytest.mark.parametrize(("seconds", "levels"), [(5, []), (600, ["FAIL"])])
def test_only_the_endpoint_of_a_new_agent_may_be_silent(lab, monkeypatch, seconds, levels):
    monkeypatch.setattr(cilium, "reaches_health_endpoint", lambda _, __, host: host.name != WORKER)
    result = h25(lab, ready_for(seconds, on=WORKER))
    assert list(result.levels.values()) == levels


@pytest.mark.thorough
def test_a_new_agent_does_not_excuse_a_dead_tunnel(lab):
    result = h25(lab, fault("tunnel-blocked", node=WORKER), ready_for(0))
    assert result.levels == {f"H25.pod-network {WORKER}": "FAIL"}


@pytest.mark.thorough
def test_with_only_a_kubeconfig_no_command_runs_in_an_agent(lab):
    result = h25(lab, fault("api-answers", request="/exec", status=500), api_login=LOGIN)
    assert (result.verdict, result.findings) == ("PASS", [])
    assert "the agents' status and settings, and the tunnel" in result.facts["left_out"]


@pytest.mark.thorough
def test_a_command_in_an_agent_is_repeated_after_its_connection_has_closed(lab):
    assert h25(lab, fault("api-cuts", request=r"/exec\?.*grep", times=1)).verdict == "PASS"


@pytest.mark.thorough
def test_the_repair_of_a_wrong_pool_replaces_the_ciliumnodes_and_then_the_pods(lab):
    steps = h25(lab, fault("cilium-pool")).findings[0].fix
    assert [" ".join(step.split()[-3:]) for step in steps[1:]] == [
        "rollout restart deployment/cilium-operator",
        "rollout status deployment/cilium-operator",
        "delete ciliumnodes --all",
        "rollout restart daemonset/cilium",
        "rollout status daemonset/cilium",
        "pods -A --field-selector=spec.hostNetwork=false",
    ]


@pytest.mark.thorough
@pytest.mark.parametrize(("used", "codes"), [(203, set()), (204, {"H25.addresses"})])
def test_pod_addresses(lab, used, codes):
    assert h25(lab, real_status("well", "IPv4: 5/", f"IPv4: {used}/")).codes == codes


@pytest.mark.thorough
@pytest.mark.parametrize(("others", "codes"), [(52_426, set()), (52_427, {"H25.identities"})])
def test_identities(lab, others, codes):
    page = json.dumps({"items": [{}], "metadata": {"remainingItemCount": others}})
    change = fault("api-answers", request="ciliumidentities", status=200, body=page)
    assert h25(lab, change).codes == codes


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("change", "subject"),
    [
        (fault("hubble-disabled"), "cilium"),
        (fault("agent-ails"), "cilium"),
        (fault("agent-ails", text="cannot reach rke-cp03"), "rke-cp03"),
        (real_status("well", "IPv4: 5/", "IPv4: 250/"), "cilium-*"),
    ],
)
def test_waivers_written_for_release_0_2_still_match(lab, change, subject):
    result = h25(lab, change, waivers=waiver(subject))
    assert (result.verdict, [finding.waived for finding in result.findings]) == ("PASS", [True])


@pytest.mark.thorough
def test_lost_events_are_counted_by_their_growth_under_the_name_of_the_pod(lab):
    def lost(count):
        return real_status("well", '"cpus": 4', f'"cpus": 4, "lost": {count}')

    first = h26(lab, lost(100), ago=timedelta(hours=12))
    assert first.findings == []
    assert ["cilium-58fvd", 100] in first.facts["counters"]
    result = h26(lab, lost(130))
    assert (result.verdict, result.codes) == ("PASS", {"H26.lost-events"})
    assert result.value("hubble_lost_events") == 30


def test_lost_events_of_an_unreachable_agent_are_unknown(lab):
    (finding,) = h26(lab, fault("agent-down")).findings
    assert (finding.level, finding.where) == ("UNKNOWN", "rke-cp02")
    assert AGENTS in finding.symptom_of


@pytest.mark.thorough
def test_an_overflow_of_hubbles_queue_warns(lab):
    def overflow(world):
        pod = find_agent_pod(world.objects, world.hosts[WORKER])
        line = 'level=warn msg="hubble events queue is full: dropping messages"'
        world.containers.get_or_create(world, pod, "cilium-agent").append_log_line(
            line, world.now()
        )

    assert h26(lab).findings == []
    assert h26(lab, overflow).levels == {f"H26.lost-events {WORKER}": "WARN"}


HEALTH_ENDPOINT_ERROR = (
    'controller cilium-health-ep is failing since 6s (4x): Get "http://10.64.1.27:4240/hello": '
    "dial tcp 10.64.1.27:4240: connect: no route to host"
)


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("error", "ready_seconds", "verdict"),
    [
        (HEALTH_ENDPOINT_ERROR, 20, "PASS"),
        (HEALTH_ENDPOINT_ERROR, 200, "FAIL"),
        ("controller sync-lb-maps is failing since 6s (4x)", 20, "FAIL"),
        ({}, 20, "FAIL"),
    ],
)
def test_only_a_new_agents_health_endpoint_may_fail(lab, error, ready_seconds, verdict):
    pods = []
    h26(lab, lambda world: pods.append(find_agent_pod(world.objects, world.hosts[WORKER])))
    name = pods[0]["metadata"]["name"]
    report = json.loads(find_capture_by_title("cilium-cli-0.19.1.out", "well").stdout)
    report["errors"]["cilium"] = {name: {"Errors": [error], "Warnings": []}}
    status = reply(BASTION, "cilium status", json.dumps(report))
    result = h25(lab, status, ready_for(ready_seconds, on=WORKER))
    assert result.verdict == verdict, result.text
