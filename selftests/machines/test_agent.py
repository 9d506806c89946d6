"""Tests of the fake `rke2 agent` and of the pods that really run, without a machine."""

import dataclasses
import json
import stat

import pytest

from machines import gobuild, render, topology
from machines.errors import LabError
from machines.guest import (
    agent,
    bound,
    certificates,
    config,
    containers,
    in_container,
    kubelet,
    server,
    supervisor,
)
from machines.guest.api import ApiError
from selftests.machines.control_plane import CONFIG, create_control_plane_files
from selftests.machines.fake_api import FakeApi

_PODS = "/api/v1/pods"
_WORKER = config.Config(
    token="right",
    server="unused",
    cluster_cidr="10.42.0.0/16",
    service_cidr="10.43.0.0/16",
    node_name="rke-platform01",
    node_ip="10.72.0.41",
)


class StopLoopError(Exception):
    """Raised by a fake to break out of an endless loop."""


@pytest.fixture
def openssl(monkeypatch):
    """Replace openssl with a fake that echoes its subcommand, and return its recorded calls."""
    calls = []

    def run(*arguments):
        calls.append(arguments)
        return f"{arguments[0]} output"

    monkeypatch.setattr(certificates, "_run_openssl", run)
    return calls


@pytest.fixture
def url(tmp_path, monkeypatch, openssl):
    """Start a supervisor, give the agent a temporary directory, and return the URL."""
    del openssl
    data = create_control_plane_files(tmp_path, monkeypatch)
    monkeypatch.setattr(certificates, "TLS", data / "server/tls")
    monkeypatch.setattr(certificates, "AGENT", tmp_path / "agent")
    started = supervisor.Supervisor(
        "right", server.build_supervisor_routes(FakeApi({}), CONFIG), port=0
    )
    started.start()
    return f"https://127.0.0.1:{started.port}"


def test_an_agent_gets_its_certificates_and_the_cluster_s_networks(url, tmp_path, openssl):
    joined = certificates.fetch_node_certificates(_WORKER, url)
    assert (joined.cluster_cidr, joined.service_cidr) == ("10.64.0.0/14", "10.68.0.0/16")
    assert (joined.api_service, joined.cluster_dns) == ("10.68.0.1", "10.68.0.10")
    directory = tmp_path / "agent"
    assert (directory / "server-ca.crt").read_text() == (
        tmp_path / "rke2/server/tls/server-ca.crt"
    ).read_text()
    for kind in ("serving-kubelet", "client-kubelet", "client-kube-proxy"):
        assert (directory / f"{kind}.crt").read_text() == "x509 output"
        assert stat.S_IMODE((directory / f"{kind}.key").stat().st_mode) == 0o600
    subjects = [call[call.index("-subj") + 1] for call in openssl if call[0] == "x509"]
    assert subjects == [
        "/CN=rke-platform01",
        "/O=system:nodes/CN=system:node:rke-platform01",
        "/CN=system:kube-proxy",
    ]


@pytest.mark.parametrize(
    ("token", "reason"),
    [("wrong", "token is not valid: .*HTTP 401"), ("right", "failed to get CA")],
)
def test_a_rejected_agent_logs_the_reason_and_retries(token, reason, url, monkeypatch, capsys):
    def sleep(_):
        raise StopLoopError

    monkeypatch.setattr(agent.time, "sleep", sleep)
    joining = dataclasses.replace(_WORKER, token=token)
    with pytest.raises(StopLoopError):
        agent._join_cluster(joining, url if token == "wrong" else "https://127.0.0.1:1")
    with pytest.raises(AssertionError, match=reason):
        raise AssertionError(capsys.readouterr().err)


@pytest.mark.parametrize("node", ["", "rke-cp01/CN=admin", "../x", "UPPER"])
@pytest.mark.usefixtures("openssl")
def test_no_certificate_is_issued_for_an_invalid_node_name(node):
    body = {"csr": "", "node": node, "address": "10.72.0.41"}
    with pytest.raises(RuntimeError, match="not a node"):
        certificates.issue_certificate("client-kubelet", body)


def test_the_worker_s_labels_are_read(tmp_path, monkeypatch):
    monkeypatch.setattr(config, "get_primary_address", lambda _: "10.72.0.41")
    path = tmp_path / "config.yaml"
    path.write_text(render.render_agent_config("f" * 32))
    assert config.load_config(path).node_labels == (("wetopi.io/role", "platform"),)
    path.write_text("token: t\nnode-label: [nonsense]\n")
    with pytest.raises(ValueError, match="nonsense"):
        config.load_config(path)


def test_the_kubeconfigs_are_private_and_use_the_node_certificate(tmp_path, monkeypatch):
    for name in ("KUBELET_KUBECONFIG", "KUBE_PROXY_KUBECONFIG", "CLUSTER_DNS"):
        monkeypatch.setattr(kubelet, name, tmp_path / name)
    kubelet.write_kubelet_config("10.72.0.20", "10.68.0.10")
    path = tmp_path / "KUBELET_KUBECONFIG"
    content = json.loads(path.read_text())
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    assert content["clusters"][0]["cluster"]["server"] == "https://10.72.0.20:6443"
    assert content["users"][0]["user"]["client-key"].endswith("/agent/client-kubelet.key")
    assert (tmp_path / "CLUSTER_DNS").read_text() == "10.68.0.10\n"


def test_existing_kwok_permissions_are_not_an_error():
    class ConflictingApi(FakeApi):
        def request(self, method, path, *_, **__):
            self.changes.append((method, path, None))
            raise ApiError(409, "already exists")

    api = ConflictingApi({})
    kubelet.grant_kwok_permissions(api)
    assert [path.rpartition("/")[2] for _, path, _ in api.changes] == [
        "clusterroles",
        "clusterrolebindings",
    ]


def _pod(app, *, ready="True", uid="u", **metadata):
    return {
        "metadata": {
            "name": f"{app}-x",
            "namespace": "kube-system",
            "uid": uid,
            "labels": {"k8s-app": app},
            **metadata,
        },
        "spec": {"serviceAccountName": "coredns"},
        "status": {
            "phase": "Running",
            "conditions": [{"type": "Ready", "status": ready}],
            "containerStatuses": [{"name": app, "ready": ready == "True"}],
        },
    }


@pytest.fixture
def units(tmp_path, monkeypatch):
    """Use temporary container directories and return the recorded systemctl calls."""
    calls = []
    monkeypatch.setattr(containers, "BOUND", tmp_path / "pods")
    monkeypatch.setattr(bound, "COREDNS", tmp_path / "coredns")
    monkeypatch.setattr(
        containers,
        "_run_systemctl",
        lambda verb, component, *_: calls.append(f"{verb} {component}"),
    )
    return calls


class TokenIssuingApi(FakeApi):
    """A fake API that issues a token for every token request."""

    def request(self, method, path, *rest, **more):
        response = super().request(method, path, *rest, **more)
        return {"status": {"token": "secret"}} if path.endswith("/token") else response


def _build_scheduled_pods(api, monkeypatch, *, responds=True):
    monkeypatch.setattr(bound.ScheduledPods, "_is_coredns_ready", lambda _: responds)
    return bound.ScheduledPods(api, _WORKER)


def test_the_first_cilium_agent_brings_the_network(monkeypatch):
    api = FakeApi({_PODS: {"items": [_pod("cilium")]}})
    node = _build_scheduled_pods(api, monkeypatch)
    node.reconcile()
    node.reconcile()
    annotations = {"metadata": {"annotations": {"machines-lab/cni": "cilium"}}}
    assert api.changes == [("PATCH", "/api/v1/nodes/rke-platform01", annotations)]


def test_coredns_runs_while_its_pod_is_here(units, tmp_path, monkeypatch):
    api = TokenIssuingApi({_PODS: {"items": [_pod("kube-dns")]}})
    node = _build_scheduled_pods(api, monkeypatch)
    node.reconcile()
    node.reconcile()
    assert units == ["stop coredns"]
    assert "secret" in (tmp_path / "coredns/kubeconfig").read_text()
    assert "bind 10.72.0.41" in (tmp_path / "coredns/Corefile").read_text()
    assert list(containers.read_scheduled_manifests()) == ["coredns"]
    api.answers[_PODS] = {"items": [_pod("kube-dns", deletionTimestamp="now")]}
    node.reconcile()
    assert units == ["stop coredns", "stop coredns"]
    assert containers.read_scheduled_manifests() == {}


@pytest.mark.parametrize("responds", [True, False])
@pytest.mark.usefixtures("units")
def test_the_coredns_pod_is_ready_only_if_its_probe_succeeds(monkeypatch, *, responds):
    api = TokenIssuingApi({_PODS: {"items": [_pod("kube-dns", ready=str(not responds))]}})
    _build_scheduled_pods(api, monkeypatch, responds=responds).reconcile()
    (_, path, body) = api.changes[-1]
    assert path == "/api/v1/namespaces/kube-system/pods/kube-dns-x/status"
    assert {condition["status"] for condition in body["status"]["conditions"]} == {str(responds)}
    assert body["status"]["containerStatuses"] == [{"name": "kube-dns", "ready": responds}]
    api.answers[_PODS] = {"items": [_pod("kube-dns", ready=str(responds))]}
    before = len(api.changes)
    _build_scheduled_pods(api, monkeypatch, responds=responds).reconcile()
    assert len(api.changes) == before


@pytest.mark.parametrize(
    ("image", "program"),
    [
        ("busybox:1.36", ["busybox", "nslookup", "x"]),
        ("registry.k8s.io/e2e-test-images/jessie-dnsutils:1.7", ["nslookup", "x"]),
        ("nginx:1.27", None),
    ],
)
def test_a_program_runs_if_the_image_has_it(image, program, tmp_path, monkeypatch, capsys):
    commands = []

    def become(_, argv):
        commands.append(argv)
        raise StopLoopError

    monkeypatch.setattr(in_container, "_get_container_image", lambda *_: image)
    monkeypatch.setattr(in_container, "RUN", tmp_path)
    monkeypatch.setattr(in_container, "CLUSTER_DNS", tmp_path / "dns")
    monkeypatch.setattr(in_container.os, "execvp", become)
    (tmp_path / "dns").write_text("10.68.0.10\n")
    with pytest.raises((StopLoopError, SystemExit)) as raised:
        in_container.exec_in_container(["d2", "pod", "trial", "nslookup", "x"])
    if program is None:
        assert raised.value.args == (127,)
        assert 'exec: "nslookup"' in capsys.readouterr().err
        return
    assert commands[0][-len(program) :] == program
    assert (tmp_path / "resolvers/d2").read_text() == (
        "search d2.svc.cluster.local svc.cluster.local cluster.local\n"
        "nameserver 10.68.0.10\noptions ndots:5\n"
    )


def test_an_edit_of_a_published_source_is_made_once_or_not_at_all():
    edit = gobuild.Edit("module", "file.go", "old", "new")
    assert edit.apply_to("an old line") == "an new line"
    for text in ("nothing", "old and old"):
        with pytest.raises(LabError, match="exactly one occurrence"):
            edit.apply_to(text)


def test_kwok_runs_every_exec_through_the_layer_s_program():
    (kwok,) = [module for module in gobuild.MODULES if module.name == "kwok"]
    assert any(topology.IN_CONTAINER_SCRIPT in edit.new for edit in kwok.edits)
    assert kwok.compute_cache_key() != dataclasses.replace(kwok, edits=()).compute_cache_key()
