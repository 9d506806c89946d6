"""The lab's API as the suite's own client meets it, faults included."""

import asyncio
import json
import re

import pytest

from rke2_acceptance.inventory.loader import load_inventory
from rke2_acceptance.lab.faults.catalog import FAULTS
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.replies import CannedReply
from rke2_acceptance.lab.server import Lab, LabSettings
from rke2_acceptance.queries.requests import (
    ExecResult,
    HttpResponse,
    KubeChange,
    KubeExec,
    KubeGet,
    NoResponse,
)
from rke2_acceptance.transport.kube import pagination
from rke2_acceptance.transport.remote_client import RemoteClient
from rke2_acceptance.transport.ssh.bastion import BastionTransport
from selftests.transport.loop import BACKGROUND

ETCD = ("kube-system", "etcd-rke-cp01", "etcd")


class Met:
    """A lab at phase D2 and an asker."""

    def __init__(self, lab, client):
        self.lab = lab
        self.client = client

    def fault(self, name, parameters=None):
        BACKGROUND.call(FAULTS[name].apply, self.lab.world, parameters)

    def ask(self, request):
        return self.client.refresh([request])[request]

    def get(self, path, limit=5):
        return self.ask(KubeGet(path, limit))

    def execute(self, *argv, limit=5):
        """One program in an etcd container."""
        return self.ask(KubeExec(*ETCD, argv, limit))

    def logged(self):
        text = (self.lab.run_directory / "commands.jsonl").read_text(encoding="utf-8")
        return [json.loads(line) for line in text.splitlines()]


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    async def start():
        lab = Lab(LabSettings(tmp_path_factory.mktemp("reports"), phase=Phase.D2))
        cluster = load_inventory(await lab.start())
        return lab, RemoteClient(cluster, BastionTransport(cluster))

    lab, client = BACKGROUND.run(start())
    yield Met(lab, client)
    client.close()
    BACKGROUND.run(lab.stop())


@pytest.fixture
def met(lab):
    yield lab
    lab.lab.world.api_rules.clear()
    lab.lab.world.replies.clear()
    lab.client.clear_cache()


def test_the_whole_cluster_through_the_vip(met):
    assert len(json.loads(met.get("/api/v1/nodes").body)["items"]) == 6


def test_a_program_as_kubectl_exec_runs_it(met):
    answer = met.execute("etcdctl", "version-of-nothing")
    assert isinstance(answer, ExecResult)
    assert (answer.rc, answer.stdout) == (1, b"")
    assert answer.stderr.startswith(b'Error: unknown command "version-of-nothing"')
    last = met.logged()[-1]
    assert last["command"] == "exec kube-system/etcd-rke-cp01 -c etcd -- etcdctl version-of-nothing"


@pytest.mark.parametrize(
    ("pod", "container", "status", "said"),
    [
        ("etcd-rke-cp01", "etcd", 500, 'exec: \\"env\\": executable file not found in $PATH'),
        ("etcd-rke-cp09", "etcd", 404, 'pods \\"etcd-rke-cp09\\" not found'),
        ("etcd-rke-cp01", "none", 400, "container none is not valid for pod etcd-rke-cp01"),
    ],
)
def test_a_program_that_cannot_start(met, pod, container, status, said):
    answer = met.ask(KubeExec("kube-system", pod, container, ("env",), 5))
    assert answer.status == status
    assert said in answer.body.decode()


def test_streams_codes_and_losses_of_programs(met):
    replies = met.lab.world.replies
    replies.append(
        CannedReply(re.compile("three"), pod="*", stdout=b"o\xff", stderr=b"e" * (4 << 20))
    )
    replies[-1].rc = 3
    answer = met.execute("three", limit=20)
    assert isinstance(answer, ExecResult)
    assert (answer.rc, answer.stdout, len(answer.stderr)) == (3, b"o\xff", 4 << 20)
    met.fault("exec-loses-status", "three")
    answer = met.execute("three", limit=20)
    assert isinstance(answer, NoResponse)
    assert "how the program ended was not reported" in answer.reason


@pytest.mark.parametrize(
    ("fault", "parameters", "status"),
    [
        ("api-forbids", "/leases", 403),
        ("api-answers", {"request": "/leases", "status": 503}, 503),
        ("api-answers", {"request": "/leases", "status": 302}, 302),
    ],
)
def test_faults_that_answer(met, fault, parameters, status):
    met.fault(fault, parameters)
    answer = met.get("/apis/coordination.k8s.io/v1/leases")
    assert answer.status == status
    if status == 403:
        assert json.loads(answer.body)["message"] == (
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
def test_faults_that_do_not_answer_in_time(met, fault, parameters):
    met.fault(fault, parameters)
    answer = met.get("/apis/coordination.k8s.io/v1/leases", limit=0.4)
    assert isinstance(answer, NoResponse)
    assert "within 0.4 s" in answer.reason


def test_a_slow_api_is_none_that_is_silent(met):
    met.fault("api-slow", {"seconds": 0.3})
    answer = met.get("/api/v1/nodes")
    assert isinstance(answer, HttpResponse)
    assert answer.seconds >= 0.3


def test_an_answer_that_is_cut(met):
    met.fault("api-cuts", {"request": "/leases", "times": 1})
    assert not isinstance(met.get("/apis/coordination.k8s.io/v1/leases"), HttpResponse)
    assert isinstance(met.get("/apis/coordination.k8s.io/v1/leases"), HttpResponse)


def test_a_list_in_pages_and_one_that_changes(met, monkeypatch):
    whole = met.get("/api/v1/pods")
    monkeypatch.setattr(pagination, "PAGE_SIZE", 7)
    paged = met.get("/api/v1/pods")
    assert json.loads(whole.body)["items"] == json.loads(paged.body)["items"]
    met.fault("list-changes-midway")
    answer = met.get("/api/v1/pods")
    assert isinstance(answer, NoResponse)
    assert "the list changed while it was read" in answer.reason


def test_writes_reach_the_world(met):
    body = json.dumps({"metadata": {"name": "from-the-suite"}})
    path = "/api/v1/namespaces/default/configmaps"
    assert met.ask(KubeChange("POST", path, 5, body)).status == 201
    assert met.lab.world.objects.get("ConfigMap", "default", "from-the-suite")
    assert met.ask(KubeChange("DELETE", f"{path}/from-the-suite", 5)).status == 200
    assert met.lab.world.objects.get("ConfigMap", "default", "from-the-suite") is None


def test_what_nobody_waits_for_any_more_is_given_up(met):
    met.lab.world.replies.append(CannedReply(re.compile("hang"), pod="*", after=float("inf")))
    assert isinstance(met.execute("hang", limit=0.3), NoResponse)

    async def settled():
        while not any("hang" in str(line["command"]) for line in met.logged()):
            await asyncio.sleep(0.02)

    BACKGROUND.run(asyncio.wait_for(settled(), 5))


@pytest.mark.parametrize(
    ("fault", "parameters", "said"),
    [
        ("ops-kubeconfig-mode", "640", "has mode 640, it must be 600"),
        ("ops-kubeconfig-server", None, "leads to https://127.0.0.1:6443, it must lead to the VIP"),
        ("ops-kubeconfig-expired", None, "~/secrets/rke2-admin-kubeconfig expired"),
        ("ops-kubeconfig-foreign", None, "does not prove that it is this cluster's API"),
        ("ops-kubeconfig-missing", None, "No such file or directory"),
    ],
)
def test_a_kubeconfig_that_is_not_as_the_runbook_has_it(met, fault, parameters, said):
    BACKGROUND.call(met.lab.reset_world)
    met.fault(fault, parameters)
    client = RemoteClient(met.client.cluster, met.client.bastion)
    request = KubeGet("/api/v1/nodes", 5)
    answer = client.send([request])[request]
    BACKGROUND.call(met.lab.reset_world)
    assert not isinstance(answer, HttpResponse)
    assert said in answer.reason
