"""The checks that run without SSH, in this process."""

import json
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from email.utils import format_datetime
from types import SimpleNamespace

import pytest
import yaml

from rke2_acceptance.cluster.inventory.access import Access, ApiLogin
from rke2_acceptance.cluster.inventory.health_checks import CHECKS
from rke2_acceptance.cluster.queries.findings import Finding, Level
from rke2_acceptance.cluster.queries.kube.model import parse_object
from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
from rke2_acceptance.cluster.queries.kube.objects import NOT_FORWARDED_CAUSE
from rke2_acceptance.cluster.queries.requests import (
    HttpResponse,
    KubeGet,
    NoResponse,
    is_short_lived,
)
from rke2_acceptance.common.findings.verdicts import InconclusiveError, Verdict
from rke2_acceptance.common.workstation.examples import TEMPLATES
from rke2_acceptance.operations.diagnosis.commands import adapt_commands
from rke2_acceptance.operations.discovery.api_only import (
    _require_a_listed_node,
    measure_clock_offset,
)
from rke2_acceptance.operations.health import leases
from rke2_acceptance.operations.health.permissions import (
    _list_missing_permissions,
    list_needed_permissions,
)
from rke2_acceptance.records.applylog.health.history import HealthHistory
from rke2_acceptance.records.applylog.record import GateRecord
from selftests.in_process_client import InProcessClient
from selftests.operations.health.harness import IDENTITY, fault, load_example, merge
from selftests.operations.health.test_node_checks import USES_S3, extra_snapshot
from selftests.operations.health.test_outages import CLOSED, FORBIDDEN, OPEN, webhook

LOGIN = ApiLogin("https://api.example", "kubectl --context=prod")
FIVE_MINUTES = timedelta(minutes=5)
NO_METRICS = fault("api-answers", request="/metrics", status=403)
# These are the resources of Rancher's role template `cluster-member` that the checks read.
CLUSTER_MEMBER = fault(
    "api-forbids",
    request=r"/(api|apis/[^/]+)/v\w+/(?!(nodes|persistentvolumes|storageclasses|apiservices)"
    r"(/[^/?]+)?(\?|$))",
)
GROUPS = (
    "admissionregistration.k8s.io apps argoproj.io autoscaling batch cilium.io coordination.k8s.io "
    "discovery.k8s.io gateway.networking.k8s.io helm.cattle.io k3s.cattle.io longhorn.io "
    "networking.k8s.io policy storage.k8s.io"
)
MEMBER_LOGIN = replace(LOGIN, groups=dict.fromkeys(GROUPS.split(), "v1"), may_read_uid=False)


@pytest.fixture(autouse=True)
def pauses(monkeypatch):
    """Record the pauses between two readings of a Lease, instead of waiting."""
    recorded = []
    monkeypatch.setattr(leases, "sleep", recorded.append)
    return recorded


def shift_leases(offset, *, frozen=False):
    """Return a change with which the holders of all Leases have a clock that is off."""

    def change(world):
        renew = world.objects.read_hooks["Lease"]
        start = datetime.now(UTC)

        def shift(item):
            renew(item)
            written = (start if frozen else datetime.now(UTC)) + offset
            item["spec"]["renewTime"] = f"{written:%Y-%m-%dT%H:%M:%S.%f}Z"

        world.objects.read_hooks["Lease"] = shift

    return change


def test_the_example_role_covers_every_request_of_the_checks(lab):
    checks = [check.id for check in CHECKS if check.access is Access.OBJECTS]
    results = lab.run_all(checks, api_login=LOGIN)
    assert {check: result.verdict for check, result in results.items()} == dict.fromkeys(
        checks, "PASS"
    )
    assert {type(request) for request in lab.requests} == {KubeGet}
    allowed = {(rule.group, rule.resource) for rule in list_needed_permissions()}
    for request in lab.requests:
        words = request.path.partition("?")[0].split("/")[1:]
        # H19 tries Helm's Secrets, and does without them.
        if words != ["readyz"] and "owner%3Dhelm" not in request.path:
            group, rest = ("", words[2:]) if words[0] == "api" else (words[1], words[3:])
            assert (group, rest[2] if rest[2:] else rest[0]) in allowed, request.path


def test_the_example_role_only_reads_and_reaches_no_secret_or_proxy():
    roles = yaml.safe_load_all(TEMPLATES["reader-role"].read_text())
    rules = [rule for role in roles for rule in role.get("rules", ())]
    assert {verb for rule in rules for verb in rule["verbs"]} == {"get", "list"}
    resources = {name for rule in rules for name in rule.get("resources", ())}
    assert {name for name in resources if "/" in name} == {"pods/log"}
    assert not resources & {"secrets", "*"}


@pytest.mark.parametrize("offset", [FIVE_MINUTES, -FIVE_MINUTES], ids=["ahead", "behind"])
def test_a_holder_with_a_wrong_clock_passes_if_it_renews_its_lease(lab, offset):
    results = lab.run_all(["H16", "H18"], shift_leases(offset), api_login=LOGIN)
    assert [result.verdict for result in results.values()] == ["PASS", "PASS"]


@pytest.mark.parametrize("offset", [FIVE_MINUTES, -FIVE_MINUTES], ids=["ahead", "behind"])
def test_a_holder_that_does_not_renew_its_lease_fails_whatever_its_clock(lab, offset):
    results = lab.run_all(["H16", "H18"], shift_leases(offset, frozen=True), api_login=LOGIN)
    assert [result.codes for result in results.values()] == [{"H16.heartbeat"}, {"H18.no-leader"}]


def test_leases_are_judged_by_the_api_servers_clock_without_a_pause(lab, pauses):
    login = replace(LOGIN, clock_offset=-FIVE_MINUTES)
    results = lab.run_all(["H16", "H18"], shift_leases(-FIVE_MINUTES, frozen=True), api_login=login)
    assert [result.verdict for result in results.values()] == ["PASS", "PASS"]
    assert not pauses


@pytest.mark.parametrize(
    ("date", "seconds", "expected"),
    [(300, 0, 300), (-300, 0, -300), (-1, 0, 0), (9, 10, 0), ("yesterday", 0, 0), (None, 0, 0)],
)
def test_the_clock_offset_comes_from_the_date_of_a_response(date, seconds, expected):
    sent = datetime(2026, 1, 1, tzinfo=UTC)
    if isinstance(date, int):
        date = format_datetime(sent + timedelta(seconds=date), usegmt=True)
    headers = (("date", date),) if date else ()
    response = HttpResponse(KubeGet("/apis", 1), 200, b"", sent, seconds, headers)
    assert measure_clock_offset(response).total_seconds() == expected


def test_the_history_keeps_the_clusters_time():
    started = datetime(2026, 1, 1, tzinfo=UTC)
    facts = {"states": ["rollout"], "clock_offset": 300.0}
    history = HealthHistory()
    history.add(GateRecord("H15", None, Verdict.PASS, "", started, 0.0, facts=facts))
    assert history.get(None, "H15").states == {"rollout": started + FIVE_MINUTES}


def test_a_failed_upload_fails_without_ssh(lab):
    result = lab.run(
        "H6", extra_snapshot(0, "s3", error={"message": "denied"}), USES_S3, api_login=LOGIN
    )
    assert result.levels["H6.upload s3"] == "FAIL"
    assert "kubectl --context=prod get etcdsnapshotfiles" in result.text


def test_a_check_names_the_portions_that_it_could_not_reach(lab):
    reasons = lab.run("H20", api_login=LOGIN).facts["left_out"]
    assert "nodes/proxy" in reasons["free space"]
    with_proxy = lab.run("H20", api_login=replace(LOGIN, may_proxy=True)).facts["left_out"]
    assert list(with_proxy) == ["connections to Ceph"]


def test_an_api_that_is_not_ready_is_named_by_its_url(lab):
    answer = fault("api-answers", request="readyz", status=500, body="[-]etcd failed")
    result = lab.run("H35", answer, api_login=LOGIN)
    assert (result.codes, LOGIN.server in result.text) == ({"H35.down"}, True)


def test_a_role_without_metrics_leaves_the_webhook_calls_out(lab):
    result = lab.run("H21", webhook(), OPEN, NO_METRICS, api_login=LOGIN)
    assert result.verdict == "PASS"
    assert result.facts["left_out"]["failed webhook calls"].endswith("may not get /metrics")


def test_a_role_without_metrics_still_finds_a_closed_webhook(lab):
    assert lab.run("H21", webhook(), CLOSED, NO_METRICS, api_login=LOGIN).verdict == "FAIL"


def test_a_cluster_member_passes_only_what_the_role_may_read(lab):
    checks = [check.id for check in CHECKS if check.access is Access.OBJECTS]
    results = lab.run_all(checks, CLUSTER_MEMBER, api_login=MEMBER_LOGIN)
    passed = {check for check, result in results.items() if result.verdict == "PASS"}
    assert passed == {"H15", "H16", "H22", "H35"}
    assert results["H15"].facts["left_out"]["static pods and rollouts"].startswith("not checked")
    assert results["H16"].facts["left_out"]["heartbeats"].startswith("not checked")
    causes = {finding.cause for result in results.values() for finding in result.findings}
    assert causes == {"missing permissions"}
    assert "volumeattachments.storage.k8s.io" in results["H17"].text


def test_a_cluster_member_sees_a_broken_node_and_a_failed_volume(lab):
    node = fault("node-not-ready", node="rke-platform02")
    volume = merge("PersistentVolume", {"status": {"phase": "Failed"}}, name="data")
    results = lab.run_all(["H16", "H20"], node, volume, CLUSTER_MEMBER, api_login=MEMBER_LOGIN)
    assert results["H16"].levels["H16.not-ready rke-platform02"] == "FAIL"
    assert results["H20"].levels["H20.volume data"] == "FAIL"


def test_over_ssh_a_refusal_is_never_left_out(lab):
    results = lab.run_all(["H15", "H16"], CLUSTER_MEMBER)
    assert [result.verdict for result in results.values()] == ["UNKNOWN", "UNKNOWN"]


def test_without_the_uid_an_inventory_must_share_a_node_with_the_cluster():
    cluster = load_example("single-server")
    (node,) = cluster.nodes

    def report(address):
        status = {"addresses": [{"type": "InternalIP", "address": address}]}
        item = {"kind": "Node", "metadata": {"name": node.name}, "status": status}
        return [parse_object(json.dumps(item), RegisteredNode)]

    _require_a_listed_node(cluster, report(str(node.address)))
    with pytest.raises(InconclusiveError, match="another cluster"):
        _require_a_listed_node(cluster, report("203.0.113.99"))


@pytest.fixture
def behind_rancher(monkeypatch):
    """Answer `/readyz` and `/metrics` as the transport does if Rancher does not forward them."""
    send = InProcessClient.send
    reason = Finding(NOT_FORWARDED_CAUSE, cause=NOT_FORWARDED_CAUSE)

    def intercept(client, requests):
        return send(client, requests) | {
            request: NoResponse(request, reason, datetime.now(UTC), 0.0)
            for request in requests
            if request.path in {"/readyz", "/metrics"}
        }

    monkeypatch.setattr(InProcessClient, "send", intercept)


@pytest.mark.usefixtures("behind_rancher")
@pytest.mark.parametrize(
    ("probe", "verdict"), [(OPEN, "PASS"), (FORBIDDEN, "PASS"), (CLOSED, "FAIL")]
)
def test_without_the_api_servers_metrics_every_webhook_is_contacted(lab, probe, verdict):
    result = lab.run("H21", webhook(), probe, api_login=LOGIN)
    assert result.verdict == verdict
    assert result.facts["left_out"]["failed webhook calls"].startswith("not checked")


@pytest.mark.usefixtures("behind_rancher")
@pytest.mark.parametrize(
    ("changes", "verdict"), [([], "PASS"), ([fault("api-answers", request="/api/")], "UNKNOWN")]
)
def test_without_readyz_the_api_must_still_serve_an_object(lab, changes, verdict):
    result = lab.run("H35", *changes, api_login=LOGIN)
    assert (result.verdict, result.measurements) == (verdict, [])
    assert result.facts["left_out"]["readiness"].startswith("not checked")


def test_the_checks_share_the_probes_for_permissions_and_keep_no_body():
    sent = []

    def send(requests):
        sent.extend(requests)
        return dict.fromkeys(requests)

    cluster = replace(load_example("single-server"), api_login=MEMBER_LOGIN)
    _list_missing_permissions(cluster, SimpleNamespace(send=send))
    assert sent
    assert all(request.metrics and not is_short_lived(request) for request in sent)


def test_a_command_names_a_quoted_kubeconfig_only_once():
    kubectl = "kubectl '--kubeconfig=my rke2.yaml'"
    cluster = replace(load_example("single-server"), api_login=replace(LOGIN, kubectl=kubectl))
    finding = Finding("x", diagnose=["kubectl get nodes", f"{kubectl} get nodes"])
    assert set(adapt_commands(finding, cluster).diagnose) == {f"{kubectl} get nodes"}


@pytest.mark.parametrize(("status", "advice"), [(429, "overloaded"), (503, "`--ssh`")])
def test_a_busy_or_unavailable_api_server_gets_its_own_advice(lab, status, advice):
    busy = fault("api-answers", request="GET /api/v1/nodes", status=status)
    (finding,) = lab.run("H16", busy, api_login=LOGIN).findings
    assert advice in finding.fix[0]
    assert "nothing" not in finding.details


@pytest.mark.parametrize(
    ("check", "code", "verdict"),
    [
        ("H15", "H15.static-pod", "UNKNOWN"),
        ("H16", "H16.heartbeat", "UNKNOWN"),
        ("H16", "H16.not-ready", "PASS"),
    ],
)
def test_a_member_clears_only_the_failures_that_it_can_check(lab, check, code, verdict):
    lab.history.get(IDENTITY, check).findings[code] = Finding("x", code=code, level=Level.FAIL)
    assert lab.run(check, CLUSTER_MEMBER, api_login=MEMBER_LOGIN).verdict == verdict


@pytest.mark.parametrize(
    "count",
    [
        pytest.param({"occurrences": 5}, id="field"),
        pytest.param({"details": ("the API servers have counted 5 failed calls",)}, id="old log"),
    ],
)
def test_a_user_who_cannot_check_a_webhook_does_not_clear_its_failure(lab, count):
    (failure,) = lab.run("H21", webhook(), CLOSED, NO_METRICS, api_login=LOGIN).findings
    counted = failure.copy_with(**count)
    lab.history.get(IDENTITY, "H21").findings[failure.id] = counted
    result = lab.run("H21", webhook(), FORBIDDEN, NO_METRICS, api_login=LOGIN)
    assert result.verdict == "UNKNOWN"


def test_a_run_without_an_identity_sees_the_findings_of_the_others():
    history = HealthHistory()
    history.get(IDENTITY, "H16").findings["id"] = Finding("x")
    assert list(history.get_with_all_findings("H16").findings) == ["id"]
    assert not history.get(None, "H16").findings


@pytest.mark.usefixtures("behind_rancher")
def test_a_member_of_ranchers_own_cluster_gets_a_verdict_on_the_api(lab):
    assert lab.run("H35", CLUSTER_MEMBER, api_login=MEMBER_LOGIN).verdict == "PASS"
