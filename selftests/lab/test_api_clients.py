"""Tests of the lab's API and its faults through the suite's own client."""

import asyncio
import json
import re

import pytest

from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.cluster.queries.requests import (
    ExecResult,
    HttpResponse,
    KubeChange,
    KubeExec,
    KubeGet,
    NoResponse,
)
from rke2_acceptance.cluster.transport.kube import api_transport
from rke2_acceptance.cluster.transport.remote_client import RemoteClient
from rke2_acceptance.cluster.transport.ssh.bastion import BastionTransport
from rke2_acceptance.lab.faults.catalog import FAULTS
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.replies import CannedReply
from rke2_acceptance.lab.server import Lab, LabSettings
from selftests.cluster.transport.loop import BACKGROUND

ETCD = ("kube-system", "etcd-rke-cp01", "etcd")


class LabWithClient:
    """A lab at phase D2 with a client that is connected to it."""

    def __init__(self, lab, client):
        self.lab = lab
        self.client = client

    def inject_fault(self, name, parameters=None):
        BACKGROUND.call(FAULTS[name].apply, self.lab.world, parameters)

    def send(self, request):
        return self.client.refresh([request])[request]

    def get(self, path, limit=30):
        return self.send(KubeGet(path, limit))

    def execute(self, *argv, limit=30):
        """Run a program in an etcd container."""
        return self.send(KubeExec(*ETCD, argv, limit))

    def read_command_log(self):
        text = (self.lab.run_directory / "commands.jsonl").read_text(encoding="utf-8")
        return [json.loads(line) for line in text.splitlines()]


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    async def start():
        lab = Lab(LabSettings(tmp_path_factory.mktemp("reports"), phase=Phase.D2))
        cluster = load_inventory(await lab.start())
        return lab, RemoteClient(cluster, BastionTransport(cluster))

    lab, client = BACKGROUND.run(start())
    yield LabWithClient(lab, client)
    client.close()
    BACKGROUND.run(lab.stop())


@pytest.fixture
def harness(lab):
    yield lab
    lab.lab.world.api_rules.clear()
    lab.lab.world.replies.clear()
    lab.client.clear_cache()


def test_all_nodes_are_listed_through_the_vip(harness):
    assert len(json.loads(harness.get("/api/v1/nodes").body)["items"]) == 6


def test_exec_runs_a_program_as_kubectl_does(harness):
    result = harness.execute("etcdctl", "version-of-nothing")
    assert isinstance(result, ExecResult)
    assert (result.rc, result.stdout) == (1, b"")
    assert result.stderr.startswith(b'Error: unknown command "version-of-nothing"')
    last = harness.read_command_log()[-1]
    assert last["command"] == "exec kube-system/etcd-rke-cp01 -c etcd -- etcdctl version-of-nothing"


@pytest.mark.parametrize(
    ("pod", "container", "status", "message"),
    [
        ("etcd-rke-cp01", "etcd", 500, 'exec: \\"env\\": executable file not found in $PATH'),
        ("etcd-rke-cp09", "etcd", 404, 'pods \\"etcd-rke-cp09\\" not found'),
        ("etcd-rke-cp01", "none", 400, "container none is not valid for pod etcd-rke-cp01"),
    ],
)
def test_exec_reports_a_program_that_cannot_start(harness, pod, container, status, message):
    result = harness.send(KubeExec("kube-system", pod, container, ("env",), 5))
    assert result.status == status
    assert message in result.body.decode()


def test_exec_returns_streams_and_status_and_reports_a_lost_status(harness):
    replies = harness.lab.world.replies
    replies.append(
        CannedReply(re.compile("three"), pod="*", stdout=b"o\xff", stderr=b"e" * (4 << 20))
    )
    replies[-1].rc = 3
    result = harness.execute("three", limit=20)
    assert isinstance(result, ExecResult)
    assert (result.rc, result.stdout, len(result.stderr)) == (3, b"o\xff", 4 << 20)
    harness.inject_fault("exec-loses-status", "three")
    result = harness.execute("three", limit=20)
    assert isinstance(result, NoResponse)
    assert "exit status was not reported" in result.reason


@pytest.mark.parametrize(
    ("fault", "parameters", "status"),
    [
        ("api-forbids", "/leases", 403),
        ("api-answers", {"request": "/leases", "status": 503}, 503),
        ("api-answers", {"request": "/leases", "status": 302}, 302),
    ],
)
def test_faults_return_their_http_status(harness, fault, parameters, status):
    harness.inject_fault(fault, parameters)
    result = harness.get("/apis/coordination.k8s.io/v1/leases")
    assert result.status == status
    if status == 403:
        assert json.loads(result.body)["message"] == (
            'leases.coordination.k8s.io is forbidden: User "system:admin" cannot list resource '
            '"leases" in API group "coordination.k8s.io" at the cluster scope'
        )


@pytest.mark.parametrize(
    ("fault", "parameters"),
    [
        ("api-stuck", "/leases"),
        ("api-slow", {"seconds": 60.0}),
        ("api-drips", {"request": "/leases", "seconds": 0.05}),
    ],
)
def test_faults_cause_a_timeout(harness, fault, parameters):
    harness.inject_fault(fault, parameters)
    result = harness.get("/apis/coordination.k8s.io/v1/leases", limit=0.4)
    assert isinstance(result, NoResponse)
    assert "within 0.4 s" in result.reason


def test_a_slow_api_still_responds(harness):
    harness.inject_fault("api-slow", {"seconds": 0.3})
    assert isinstance(harness.get("/api/v1/nodes"), HttpResponse)


def test_a_truncated_response_is_not_accepted(harness):
    # A read is repeated once.
    harness.inject_fault("api-cuts", {"request": "/leases", "times": 2})
    assert not isinstance(harness.get("/apis/coordination.k8s.io/v1/leases"), HttpResponse)
    assert isinstance(harness.get("/apis/coordination.k8s.io/v1/leases"), HttpResponse)


def test_a_paginated_list_is_complete_unless_it_changes(harness, monkeypatch):
    unpaged = harness.get("/api/v1/pods")
    monkeypatch.setattr(api_transport, "PAGE_SIZE", 7)
    paged = harness.get("/api/v1/pods")
    assert json.loads(unpaged.body)["items"] == json.loads(paged.body)["items"]
    harness.inject_fault("list-changes-midway")
    result = harness.get("/api/v1/pods")
    assert isinstance(result, NoResponse)
    assert "the list changed while it was read" in result.reason


def test_writes_reach_the_world(harness):
    body = json.dumps({"metadata": {"name": "from-the-suite"}})
    path = "/api/v1/namespaces/default/configmaps"
    assert harness.send(KubeChange("POST", path, 30, body)).status == 201
    assert harness.lab.world.objects.get("ConfigMap", "default", "from-the-suite")
    assert harness.send(KubeChange("DELETE", f"{path}/from-the-suite", 30)).status == 200
    assert harness.lab.world.objects.get("ConfigMap", "default", "from-the-suite") is None


@pytest.mark.thorough
def test_an_exec_is_cancelled_when_the_client_times_out(harness):
    harness.lab.world.replies.append(CannedReply(re.compile("hang"), pod="*", after=float("inf")))
    assert isinstance(harness.execute("hang", limit=2), NoResponse)

    async def settled():
        while not any("hang" in str(line["command"]) for line in harness.read_command_log()):
            await asyncio.sleep(0.02)

    BACKGROUND.run(asyncio.wait_for(settled(), 20))


@pytest.mark.parametrize(
    ("fault", "parameters", "message"),
    [
        ("ops-kubeconfig-mode", "640", "has mode 640, expected 600"),
        ("ops-kubeconfig-server", None, "points to https://127.0.0.1:6443, expected the VIP"),
        ("ops-kubeconfig-expired", None, "~/secrets/rke2-admin-kubeconfig expired"),
        ("ops-kubeconfig-foreign", None, "does not prove that it is this cluster's API"),
        ("ops-kubeconfig-missing", None, "No such file or directory"),
    ],
)
def test_a_kubeconfig_that_differs_from_the_runbook_is_rejected(
    harness, fault, parameters, message
):
    BACKGROUND.call(harness.lab.reset_world)
    harness.inject_fault(fault, parameters)
    client = RemoteClient(harness.client.cluster, harness.client.bastion)
    request = KubeGet("/api/v1/nodes", 5)
    result = client.send([request])[request]
    BACKGROUND.call(harness.lab.reset_world)
    assert not isinstance(result, HttpResponse)
    assert message in result.reason
