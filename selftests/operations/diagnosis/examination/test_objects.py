"""The first card names the cause of a failed pod, workload, chart or claim."""

import json
from datetime import UTC, datetime
from types import SimpleNamespace
from unittest.mock import MagicMock, patch

import pytest

from rke2_acceptance.cluster.queries.findings import Level
from rke2_acceptance.cluster.queries.requests import KubeGet
from rke2_acceptance.cluster.queries.results import withhold_user_fields
from rke2_acceptance.common.findings.verdicts import CheckFailedError
from rke2_acceptance.lab.components.rolls.charts import rerun_chart_jobs
from rke2_acceptance.operations.diagnosis.examination import object_reader
from rke2_acceptance.operations.diagnosis.examination.workload_steps import examine_restarts
from rke2_acceptance.operations.health.registry import require_health_check
from rke2_acceptance.procedures.gates import Phase
from rke2_acceptance.records.applylog.explanations import get_explanations
from rke2_acceptance.records.applylog.state.log_state import LogState
from rke2_acceptance.records.report.explanations import explain_health_rows
from rke2_acceptance.records.report.health.cards import _build_rows, group_by_cause
from rke2_acceptance.session.examining import Examiner
from selftests.operations.health.harness import delete, fault, merge
from selftests.passed import pass_all_before
from selftests.session.suite import suite

CHECKS = ("H16", "H17", "H19", "H20", "H21", "H22", "H30", "H31")
SYSTEM = "kube-system"
NODE = "agent-1"
OLD = "now-40m"
COREDNS = "rke2-coredns-rke2-coredns"
DNS = "k8s-app=kube-dns"
CLOUD_TAINT = "node.cloudprovider.kubernetes.io/uninitialized"
ERROR = "Error: the gearbox is jammed"
NO_API = 'Error: Get "https://10.43.0.1:443/version": dial tcp 10.43.0.1:443: i/o timeout'
NO_PERMISSION = 'a is forbidden: User \\"system:serviceaccount:a:b\\" cannot list resource'
ENDED = {"exitCode": 1, "reason": "Error", "startedAt": "now-3m", "finishedAt": "now-2m"}
VOLUME = "pvc-c7bc07c9-fb61-4a85-baf0-adc057008777"
RUNNING = {"state": {"running": {"startedAt": OLD}}}


def waiting(reason, message=""):
    return {"state": {"waiting": {"reason": reason, "message": message}}}


def crashing(**end):
    last_state = {"terminated": ENDED | end}
    return waiting("CrashLoopBackOff") | {"restartCount": 7, "lastState": last_state}


def pod(name, status, *, namespace=SYSTEM, init=None, owner=None, claim=None):
    """Return a pod that has the label `app=NAME`, and a container in this state."""
    is_ready = status.get("ready", False)
    body = {
        "metadata": {"creationTimestamp": OLD, "uid": name, "labels": {"app": name}},
        "spec": {"nodeName": NODE, "containers": [{"name": "main", "image": "app:1"}]},
        "status": {
            "phase": "Running",
            "startTime": OLD,
            "conditions": [{"type": "Ready", "status": str(is_ready), "lastTransitionTime": OLD}],
            "containerStatuses": [{"name": "main", "ready": is_ready, **status}],
        },
    }
    if init:
        body["spec"]["initContainers"] = [{"name": "setup", "image": "app:1"}]
        body["status"]["initContainerStatuses"] = [{"name": "setup", "ready": False, **init}]
    if owner:
        body["metadata"]["ownerReferences"] = [{"kind": owner, "name": name, "uid": "owner"}]
    if claim:
        body["spec"]["volumes"] = [{"name": "data", "persistentVolumeClaim": {"claimName": claim}}]
    return merge("Pod", body, namespace=namespace, name=name)


def event(kind, name, reason, message, *, namespace=SYSTEM, minutes=1, **fields):
    body = {
        "type": "Warning",
        "reason": reason,
        "message": message,
        "lastTimestamp": f"now-{minutes}m",
        "involvedObject": {"kind": kind, "name": name, "namespace": namespace},
    }
    return merge("Event", body | fields, namespace=namespace or "default", name=f"{name}.{minutes}")


def log(label, text=ERROR, **options):
    return fault("pod-log", label=label, text=text, **options)


def crash(label, text=ERROR, **options):
    return [fault("pods-crash-loop", label=label, **options), log(label, text, **options)]


def condition(kind, status, message, reason="Failed"):
    row = {"type": kind, "status": status, "reason": reason, "message": message}
    return {"status": {"conditions": [row | {"lastTransitionTime": OLD}]}}


def installer(chart, body):
    name = f"helm-install-{chart}"
    body = body | {"metadata": {"creationTimestamp": OLD}}
    return [
        delete("Job", namespace=SYSTEM, name=name),
        merge("Job", body, namespace=SYSTEM, name=name),
    ]


def fail_upgrade(world):
    world.rolls.failing_charts.add("rke2-coredns")
    rerun_chart_jobs(world, world.now())


def pending_claim(provisioner, warning):
    body = {"metadata": {"creationTimestamp": OLD}, "spec": {"storageClassName": "fast"}}
    return [
        merge("StorageClass", {"provisioner": provisioner}, name="fast"),
        merge("PersistentVolumeClaim", body, namespace=SYSTEM, name="data"),
        event("PersistentVolumeClaim", "data", "ProvisioningFailed", warning),
    ]


def taint_all_nodes(key):
    """Return a taint on every node, and CoreDNS's pods as a recent scheduler reports them."""
    message = "0/7 nodes are available: 7 node(s) had untolerated taint(s)."
    pending = condition("PodScheduled", "False", message, "Unschedulable")

    def add_taint(world):
        for node in world.objects.select("Node", ""):
            node["spec"]["taints"] = [{"key": key, "effect": "NoSchedule"}]
            world.objects.put(node)

    return [
        add_taint,
        fault("pods-pending", label=DNS),
        merge("Pod", pending, namespace=SYSTEM, labels={"k8s-app": "kube-dns"}),
    ]


NO_CNI = merge(
    "Node",
    condition("Ready", "False", "NetworkReady=false reason:NetworkPluginNotReady"),
    name=NODE,
)
CLOUD = "component=cloud-controller-manager"
CHAINS = {
    "a crash loop": (crash(DNS), ERROR),
    "an init container": (
        [
            pod("app", waiting("PodInitializing"), init=crashing()),
            log("app=app", container="setup"),
        ],
        f"(setup): {ERROR}",
    ),
    "a running pod that is not Ready": ([pod("app", RUNNING), log("app=app")], ERROR),
    "a termination message": ([pod("app", crashing(message=ERROR))], ERROR),
    "an OOM kill": ([pod("app", crashing(reason="OOMKilled")), log("app=app")], "memory limit"),
    "long lines before the error": (crash(DNS, f"{'x ' * 500}\n" * 400 + ERROR), ERROR),
    "an earlier, more specific event": (
        [
            pod("app", waiting("ImagePullBackOff")),
            event("Pod", "app", "Failed", f"Failed to pull image: {ERROR}", minutes=9),
            event("Pod", "app", "Failed", "Error: ImagePullBackOff"),
        ],
        ERROR,
    ),
    "a node, its CNI and kube-proxy": (
        [
            NO_CNI,
            *crash("k8s-app=canal", NO_API, node=NODE),
            *crash("component=kube-proxy", node=NODE),
        ],
        ERROR,
    ),
    "a sandbox and the CNI": (
        [
            pod("app", waiting("ContainerCreating")),
            event("Pod", "app", "FailedCreatePodSandBox", "the plugin failed"),
            *crash("k8s-app=canal", node=NODE),
        ],
        ERROR,
    ),
    "a sandbox after a solved mount": (
        [
            pod("app", waiting("ContainerCreating")),
            event("Pod", "app", "FailedMount", 'MountVolume : secret "a" not found', minutes=30),
            event("Pod", "app", "FailedCreatePodSandBox", ERROR),
        ],
        f"FailedCreatePodSandBox: {ERROR}",
    ),
    "a probe and a routine line": (
        [
            pod("app", RUNNING),
            log("app=app", f'level=info msg="{NO_PERMISSION}"'),
            event("Pod", "app", "Unhealthy", "Readiness probe failed: BGP not established with a"),
        ],
        "TCP 179 is open",
    ),
    "a kube-proxy that is Ready": (
        [*crash(DNS, NO_API), log("component=kube-proxy")],
        ERROR,
    ),
    "a CNI that was never installed": (
        [
            NO_CNI,
            fault("cni-missing"),
            *installer("rke2-canal", {}),
            pod("helm-install-rke2-canal", crashing(), owner="Job"),
            log("app=helm-install-rke2-canal"),
        ],
        ERROR,
    ),
    "a crashing cloud controller": (
        [
            *taint_all_nodes(CLOUD_TAINT),
            fault("pods-missing", label=CLOUD),
            pod("vsphere-cpi", crashing()),
            log("app=vsphere-cpi"),
        ],
        ERROR,
    ),
    "a cloud controller that is Ready": ([*taint_all_nodes(CLOUD_TAINT), log(CLOUD)], ERROR),
    "no cloud controller": (
        [*taint_all_nodes(CLOUD_TAINT), fault("pods-missing", label=CLOUD)],
        "no cloud controller manager was found",
    ),
    "a DaemonSet that a taint keeps away": (
        [
            taint_all_nodes(CLOUD_TAINT)[0],
            merge(
                "DaemonSet",
                {"status": {"desiredNumberScheduled": 0}},
                namespace=SYSTEM,
                name="rke2-traefik",
            ),
        ],
        "matches no node",
    ),
    "an upgrade that fails although its Job completes": ([fail_upgrade], "spec.selector"),
    "a Job that cannot create pods": (
        [
            *installer("rke2-coredns", {}),
            event("Job", "helm-install-rke2-coredns", "FailedCreate", ERROR),
        ],
        ERROR,
    ),
    "a Job whose pods are gone": (
        installer("rke2-coredns", condition("Failed", "True", "Job was active for too long")),
        "are gone, and so are their logs",
    ),
    "a webhook's backend": (
        [
            fault("pods-missing", label=DNS),
            merge(
                "Deployment",
                condition(
                    "ReplicaFailure",
                    "True",
                    'failed calling webhook "a.example": Post "https://policy.kube-system.svc:443"',
                ),
                namespace=SYSTEM,
                name=COREDNS,
            ),
            merge(
                "EndpointSlice",
                {
                    "metadata": {"labels": {"kubernetes.io/service-name": "policy"}},
                    "endpoints": [{"targetRef": {"name": "engine"}}],
                },
                namespace=SYSTEM,
                name="policy-1",
            ),
            pod("engine", crashing()),
            log("app=engine"),
        ],
        ERROR,
    ),
    "an APIService's backend": (
        [
            merge(
                "APIService",
                condition("Available", "False", "no endpoints")
                | {"spec": {"service": {"namespace": SYSTEM, "name": "rke2-metrics-server"}}},
                name="v1beta1.metrics.k8s.io",
            ),
            *crash("app=rke2-metrics-server"),
        ],
        ERROR,
    ),
    "a volume's attachment": (
        [
            pod("app", waiting("ContainerCreating"), claim="data"),
            merge(
                "PersistentVolumeClaim",
                {"spec": {"volumeName": "pv-1"}, "status": {"phase": "Bound"}},
                namespace=SYSTEM,
                name="data",
            ),
            merge(
                "VolumeAttachment",
                {
                    "spec": {"nodeName": NODE, "source": {"persistentVolumeName": "pv-1"}},
                    "status": {"attachError": {"message": ERROR}},
                },
                name="csi-1",
            ),
        ],
        ERROR,
    ),
    "a claim's provisioner": (
        [
            merge("StorageClass", {"provisioner": "csi.acme.com"}, name="fast"),
            merge(
                "PersistentVolumeClaim",
                {"metadata": {"creationTimestamp": OLD}, "spec": {"storageClassName": "fast"}},
                namespace="default",
                name="data",
            ),
            pod("acme-csi-controller", crashing()),
            log("app=acme-csi-controller"),
        ],
        ERROR,
    ),
    "a provisioner that has stopped after a warning": (
        [
            *pending_claim("csi.acme.com", "the request timed out"),
            pod("acme-csi-controller", crashing()),
            log("app=acme-csi-controller"),
        ],
        ERROR,
    ),
    "a provisioner's helper pod": (
        [
            *pending_claim(
                "rancher.io/local-path",
                f"failed to create volume {VOLUME}: create process timeout after 120 seconds",
            ),
            pod(f"helper-{VOLUME}", crashing(), namespace="local-path-storage"),
            log(f"app=helper-{VOLUME}", namespace="local-path-storage"),
        ],
        ERROR,
    ),
    "a kernel that rejects a rule": (
        [
            merge("Node", {"status": {"nodeInfo": {"kernelVersion": "6.8.0-99"}}}, name=NODE),
            *crash("component=kube-proxy", 'Error: unknown option "--xor-mark"', node=NODE),
        ],
        "runs the kernel 6.8.0-99, and such pods are Ready on 6.8.0-60-generic",
    ),
    "a deleted Node": (
        [
            fault("node-unregistered", node=NODE),
            event("Node", NODE, "DeletingNode", ERROR, namespace="", type="Normal"),
        ],
        ERROR,
    ),
}


@pytest.fixture
def run_health(lab, tmp_path):
    """Return a function that gives the text of each card, and the requests that were sent."""

    def run(*changes, checks=CHECKS, **settings):
        ledger = SimpleNamespace(folder=tmp_path, run="1", read=LogState)
        state = SimpleNamespace(ledger=ledger)
        examiner = Examiner(state)

        def check_and_examine(ctx):
            state.cluster = ctx.cluster
            state.client = ctx.client
            attempt = SimpleNamespace(gate=SimpleNamespace(id=ctx.check), facts=ctx.facts)
            try:
                require_health_check(ctx)
            except CheckFailedError as error:
                examiner.explain_failure(attempt, error)

        tests = dict.fromkeys(checks, check_and_examine)
        results = lab._run(tests, changes, example="load-balancer", **settings).values()
        findings = [row for result in results for row in result.findings if row.level is Level.FAIL]
        problems = group_by_cause(findings, get_explanations(results))
        return [format_card(problem, results) for problem in problems], lab.requests

    return run


def format_card(problem, records):
    members = [*problem.findings, *problem.symptoms]
    rows = explain_health_rows(_build_rows(problem, is_stored=False), members, records)
    lines = (f"{label}: {line}" for label in rows for line in rows[label])
    return "\n".join([problem.main.headline, *lines])


def list_log_requests(requests):
    return [request for request in requests if "/log" in repr(request)]


@pytest.mark.thorough
@pytest.mark.parametrize(("changes", "cause"), CHAINS.values(), ids=CHAINS)
def test_one_card_names_the_end_of_the_chain(run_health, changes, cause):
    cards, _ = run_health(*changes)
    assert len(cards) == 1
    assert cause in cards[0]
    for generic in ("Corefile", "roll back the workload", "Scale the workload"):
        assert generic not in cards[0]


@pytest.mark.thorough
def test_independent_failures_keep_their_own_cards(run_health):
    cards, _ = run_health(*crash(DNS), *crash("k8s-app=canal", "Error: the belt is torn"))
    assert [("gearbox" in card, "belt" in card) for card in cards] == [(True, False), (False, True)]


@pytest.mark.thorough
def test_events_of_a_finished_stage_or_of_an_earlier_pod_are_not_quoted(run_health):
    earlier = {"kind": "Pod", "name": "app", "namespace": SYSTEM, "uid": "earlier"}
    (card,), _ = run_health(
        pod("app", crashing()),
        event("Pod", "app", "FailedMount", ERROR, minutes=30),
        event("Pod", "app", "Failed", ERROR, involvedObject=earlier),
    )
    assert ERROR not in card
    assert "show no error" in card


LAST_LINE = "/bin/ln: Already exists"


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("end", "namespace", "settings", "is_quoted"),
    [
        ({}, SYSTEM, {}, True),
        ({"exitCode": 137}, SYSTEM, {}, False),
        ({"exitCode": 255, "reason": "Unknown"}, SYSTEM, {}, False),
        ({"message": LAST_LINE}, "default", {}, False),
        ({"message": LAST_LINE}, SYSTEM, {"read_pod_logs": False}, False),
    ],
)
def test_the_last_line_of_a_failed_init_container(run_health, end, namespace, settings, is_quoted):
    before_reboot = {"state": {"terminated": ENDED}}
    (card,), _ = run_health(
        pod("app", before_reboot, init=crashing(**end), namespace=namespace),
        log("app=app", container="main", namespace=namespace),
        log("app=app", LAST_LINE, container="setup", namespace=namespace),
        checks=["H17"],
        **settings,
    )
    assert (LAST_LINE in card) is is_quoted
    assert ERROR not in card


@pytest.mark.thorough
@pytest.mark.parametrize(("namespace", "is_deferred"), [(SYSTEM, True), ("kube-vip", False)])
def test_a_waiting_pod_follows_a_crashing_pod_of_its_namespace(run_health, namespace, is_deferred):
    cards, _ = run_health(
        pod("api", waiting("CreateContainerConfigError", 'secret "store" not found')),
        pod("store", crashing(), namespace=namespace),
        checks=["H17"],
    )
    assert "not found" in cards[1 if is_deferred else 0]
    assert ("/store first" in str(cards)) is is_deferred
    assert ("Create it" in str(cards)) is not is_deferred


@pytest.mark.thorough
def test_the_pods_of_a_dead_node_are_not_blamed(run_health):
    silent = merge("Node", condition("Ready", "Unknown", "Kubelet stopped posting"), name=NODE)
    cards, _ = run_health(*crash("k8s-app=canal", node=NODE), silent)
    assert cards[0].startswith(f"{NODE} is NotReady")
    assert ERROR not in str(cards)


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("namespace", "settings", "is_read"),
    [
        ("default", {}, False),
        ("default", {"platform_namespaces": ("def*",)}, True),
        (SYSTEM, {"read_pod_logs": False}, False),
    ],
)
def test_only_the_platforms_output_is_read(run_health, namespace, settings, is_read):
    (card,), requests = run_health(
        pod("app", crashing(message=ERROR), namespace=namespace),
        log("app=app", namespace=namespace),
        event("Pod", "app", "Unhealthy", f"Liveness probe failed: {ERROR}", namespace=namespace),
        **settings,
    )
    assert (ERROR in card) is is_read
    assert ("was not read" in card) is not is_read
    assert bool(list_log_requests(requests)) is is_read


@pytest.mark.parametrize(
    "item",
    [
        crashing(message=ERROR),
        waiting("PostStartHookError", ERROR),
        {"reason": "Unhealthy", "message": ERROR},
        {"reason": "FailedPreStopHook", "message": ERROR},
    ],
)
def test_a_containers_output_is_not_kept_as_evidence(item):
    body = json.dumps(item).encode()
    assert b"gearbox" not in withhold_user_fields(body)
    assert b"gearbox" not in withhold_user_fields(body[:-1])


@pytest.mark.thorough
def test_the_output_of_a_tenants_hook_is_not_shown(run_health):
    (card,), _ = run_health(pod("app", waiting("PostStartHookError", ERROR), namespace="default"))
    assert "postStart hook failed" in card
    assert ERROR not in card


@pytest.mark.thorough
@pytest.mark.parametrize(("status", "is_read"), [(500, True), (403, False)])
def test_the_host_is_asked_only_if_the_kubelet_is_unreachable(run_health, status, is_read):
    refusal = fault("api-answers", request="/log", status=status, body="no")
    (card,), requests = run_health(*crash(DNS), refusal)
    assert (ERROR in card) is is_read
    assert any("/var/log/pods" in repr(request) for request in requests) is is_read


@pytest.mark.thorough
def test_many_failing_pods_stay_within_the_limit_and_hide_no_system_pod(run_health):
    pods = [pod(f"app-{number}", crashing(), namespace="default") for number in range(60)]
    changes = {"objects": [item for change in pods for item in change["objects"]]}
    cards, requests = run_health(changes, *crash(DNS), checks=["H17"])
    counted = [request for request in requests if isinstance(request, KubeGet) and request.secret]
    assert len(counted) == object_reader.MAX_REQUESTS_PER_CHECK
    assert ERROR in cards[0]


@pytest.mark.thorough
@pytest.mark.parametrize("limit", ["MAX_REQUESTS", "MAX_BYTES", "MAX_SECONDS"])
def test_a_card_says_that_a_limit_was_reached(run_health, limit):
    with patch.object(object_reader, limit, 0):
        (card,), requests = run_health(*crash(DNS), checks=["H17"])
    assert "used up the examination's limits" in card
    assert not list_log_requests(requests)


@pytest.mark.thorough
def test_the_journal_of_a_ready_server_explains_its_snapshots(run_health):
    labels = {"etcd.rke2.cattle.io/snapshot-storage-node": "server-2"}
    line = f'level=error msg="Failed to take scheduled snapshot: {ERROR}"'
    (card,), _ = run_health(
        merge("ETCDSnapshotFile", {"status": {"creationTime": "now-3d"}}, labels=labels),
        fault("unit-logs", node="server-2", journal=line),
        checks=["H5"],
    )
    assert ERROR in card


@pytest.mark.thorough
def test_a_permanent_taint_is_named_although_the_scheduler_omits_it(run_health):
    (card,), _ = run_health(*taint_all_nodes("dedicated"), checks=["H31"])
    assert "does not tolerate: dedicated" in card


@pytest.mark.thorough
@pytest.mark.parametrize("command", ["run D2.coredns", "maintenance before restart"])
def test_gates_and_rolls_give_the_same_explanation(tmp_path, command):
    faults = [row for change in crash(DNS) for row in change["faults"]]
    scenario = tmp_path / "scenario.yaml"
    scenario.write_text(json.dumps({"name": "test", "phase": "g", "faults": faults}))
    reports = pass_all_before(tmp_path / "reports", Phase.D2)
    options = ["--lab", f"--scenario={scenario}", f"--reports={reports}"]
    text = suite(*command.split(), *options, is_command=True).text
    text = " ".join(text.split())
    assert f"(coredns): {ERROR}" in text
    assert "Corefile" not in text


@pytest.mark.parametrize(("is_replaced", "examined"), [(True, "shop/new"), (False, "shop/old")])
def test_a_loop_leads_to_an_evicted_pod_only_if_no_other_has_restarted(is_replaced, examined):
    def build_pod(name, restarts, *, finished):
        containers = [SimpleNamespace(restart_count=restarts)]
        state = {"finished": finished, "ready": not finished, "since": datetime.now(UTC)}
        return MagicMock(containers=containers, __str__=lambda _: name, **state)

    old = build_pod("shop/old", 50, finished=True)
    new = build_pod("shop/new", 9 if is_replaced else 0, finished=False)
    reader = SimpleNamespace(pods_by_workload={"shop/web": [old, new]}, nodes={})
    assert {lead.name for lead in examine_restarts(reader, "shop/web").leads} == {examined}
