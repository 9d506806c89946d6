"""Tests of the fake `rke2` that run without a machine."""

import dataclasses
import json
import socket

import pytest
import yaml

from machines import render, topology
from machines.guest import components, config, containers, etcd, node, supervisor
from machines.pki import ClusterPki
from selftests.machines.fake_api import FakeApi

_CONFIG = config.Config(
    token="0" * 32,
    server=None,
    cluster_cidr="10.64.0.0/14",
    service_cidr="10.68.0.0/16",
    node_name="rke-cp02",
    node_ip="10.72.0.22",
)


@pytest.fixture
def node_dirs(tmp_path, monkeypatch):
    """Move the node's directories to a temporary directory and return it."""
    monkeypatch.setattr(etcd, "DATA", tmp_path)
    monkeypatch.setattr(etcd, "ETCD", tmp_path / "server/db/etcd")
    monkeypatch.setattr(etcd, "_RETRY_INTERVAL_SECONDS", 0)
    monkeypatch.setattr(containers, "MANIFESTS", tmp_path / "pod-manifests")
    monkeypatch.setattr(containers, "STARTED", tmp_path / "started")
    return tmp_path


def test_the_rendered_server_configuration_can_be_loaded(tmp_path, monkeypatch):
    monkeypatch.setattr(config, "get_primary_address", lambda _: "10.72.0.22")
    path = tmp_path / "config.yaml"
    path.write_text(render.render_server_config(topology.CONTROL_PLANES[1], "f" * 32))
    read = config.load_config(path)
    assert read.server == "https://10.72.0.20:9345"
    assert (read.token, read.cluster_cidr, read.service_cidr) == (
        "f" * 32,
        "10.64.0.0/14",
        "10.68.0.0/16",
    )


@pytest.mark.parametrize("content", ["", "- a", "cni: none"])
def test_a_configuration_without_token_is_refused(tmp_path, content):
    path = tmp_path / "config.yaml"
    path.write_text(content)
    with pytest.raises(ValueError, match="token"):
        config.load_config(path)


def test_the_vip_is_never_the_node_s_own_address(monkeypatch):
    listing = [
        {
            "ifname": "eth0",
            "addr_info": [
                {"local": "10.72.0.20", "secondary": True},
                {"local": "10.72.0.21"},
            ],
        }
    ]

    class Done:
        stdout = json.dumps(listing)

    monkeypatch.setattr(config.subprocess, "run", lambda *_, **__: Done())
    assert config.get_primary_address("eth0") == "10.72.0.21"


def test_the_first_member_makes_a_cluster_of_one_and_keeps_its_name(node_dirs):
    member = etcd.prepare_member("rke-cp01", "10.72.0.21", server=None, token="t")
    node_name, _, suffix = member.name.rpartition("-")
    assert node_name == "rke-cp01"
    assert len(bytes.fromhex(suffix)) == 4
    written = yaml.safe_load((node_dirs / "server/db/etcd/config").read_text())
    assert written["initial-cluster"] == f"{member.name}=https://10.72.0.21:2380"
    assert written["initial-cluster-state"] == "new"
    assert written["client-transport-security"]["client-cert-auth"] is True
    restarted = etcd.prepare_member("rke-cp01", "10.72.0.21", server=None, token="t")
    assert restarted == member
    written = yaml.safe_load((node_dirs / "server/db/etcd/config").read_text())
    assert written["initial-cluster-state"] == "existing"


def test_etcd_serves_http_only_on_a_port_of_its_own_as_in_rke2(node_dirs):
    etcd.prepare_member("rke-cp01", "10.72.0.21", server=None, token="t")
    written = yaml.safe_load((node_dirs / "server/db/etcd/config").read_text())
    assert written["listen-client-http-urls"] == "https://127.0.0.1:2382"


_FIRST = {
    "ID": 255,
    "name": "rke-cp01-0",
    "peerURLs": ["https://10.72.0.21:2380"],
    "clientURLs": ["https://10.72.0.21:2379"],
}


@pytest.mark.parametrize("leftover", [True, False])
def test_a_joining_member_comes_as_a_learner_once(node_dirs, monkeypatch, *, leftover):
    calls = []
    unstarted = [{"ID": 254, "peerURLs": ["https://10.72.0.22:2380"]}] if leftover else []

    def ctl(*arguments, endpoints):
        calls.append((*arguments, endpoints))
        return {}

    monkeypatch.setattr(etcd, "run_etcdctl_json", ctl)
    monkeypatch.setattr(etcd.supervisor, "fetch_etcd_members", lambda *_: [_FIRST, *unstarted])
    member = etcd.prepare_member(
        "rke-cp02", "10.72.0.22", server="https://10.72.0.20:9345", token="t"
    )
    adding = (
        *("member", "add", member.name, "--learner"),
        *("--peer-urls=https://10.72.0.22:2380", "https://10.72.0.21:2379"),
    )
    assert calls == ([] if leftover else [adding])
    written = yaml.safe_load((node_dirs / "server/db/etcd/config").read_text())
    assert written["initial-cluster"].split(",") == [
        "rke-cp01-0=https://10.72.0.21:2380",
        f"{member.name}=https://10.72.0.22:2380",
    ]


def test_a_node_whose_old_member_is_in_the_cluster_does_not_join(node_dirs, monkeypatch):
    old = {"ID": 1, "name": "rke-cp02-1", "peerURLs": ["https://10.72.0.22:2380"]}
    monkeypatch.setattr(etcd.supervisor, "fetch_etcd_members", lambda *_: [_FIRST, old])
    with pytest.raises(etcd.DuplicateNameError):
        etcd.prepare_member("rke-cp02", "10.72.0.22", server="https://10.72.0.20:9345", token="t")
    assert not (node_dirs / "server/db/etcd/name").exists()


@pytest.mark.usefixtures("node_dirs")
def test_a_learner_is_promoted_by_the_voters_and_waited_for(monkeypatch):
    member = etcd.Member("rke-cp02-1", "10.72.0.22")
    voter = {"ID": 1, "name": "rke-cp01-0", "clientURLs": ["https://10.72.0.21:2379"]}
    learner = {"ID": 16, "name": member.name, "isLearner": True, "clientURLs": ["own"]}
    calls = []

    def ctl(*arguments, endpoints="local"):
        if arguments == ("member", "list"):
            if learner.get("isLearner"):
                raise etcd.EtcdError("rpc not supported for learner")
            return {"members": [voter, learner]}
        calls.append((arguments, endpoints))
        learner.pop("isLearner")
        return {}

    monkeypatch.setattr(etcd, "run_etcdctl_json", ctl)
    monkeypatch.setattr(etcd.supervisor, "fetch_etcd_members", lambda *_: [voter, learner])
    etcd.promote_to_voter(member, server="https://10.72.0.20:9345", token="t")
    assert calls == [(("member", "promote", "10"), "https://10.72.0.21:2379")]


def test_the_api_server_is_started_as_rke2_starts_it():
    pods = {pod.component: pod for pod in components.build_server_pods(_CONFIG)}
    assert list(pods) == [
        "etcd",
        "kube-apiserver",
        "kube-controller-manager",
        "kube-scheduler",
        "kube-proxy",
    ]
    arguments = pods["kube-apiserver"].argv
    assert "--anonymous-auth=false" in arguments
    assert "--etcd-servers=https://127.0.0.1:2379" in arguments
    assert "--advertise-address=10.72.0.22" in arguments


def _mirrored(name, uid="x"):
    annotations = {} if uid is None else {"kubernetes.io/config.mirror": uid}
    return {"metadata": {"name": name, "annotations": annotations}}


@pytest.mark.usefixtures("node_dirs")
def test_mirror_pods_follow_the_manifests_and_nothing_else_is_touched():
    for pod in components.build_server_pods(_CONFIG)[:2]:
        containers.write_static_manifest(pod, "rke-cp02")
    api = FakeApi(
        {
            "/api/v1/nodes/rke-cp02": {"metadata": {"uid": "node-uid"}},
            "/api/v1/namespaces/kube-system/pods": {
                "items": [
                    _mirrored(
                        "etcd-rke-cp02",
                        containers.get_pod_uid(containers.read_static_manifests()["etcd"]),
                    ),
                    _mirrored("kube-apiserver-rke-cp02", "of an older manifest"),
                    _mirrored("gone-rke-cp02"),
                    _mirrored("someones-pod", None),
                ]
            },
        }
    )
    node.Node(api, _CONFIG).sync_mirror_pods()
    pods = "/api/v1/namespaces/kube-system/pods"
    *deleted, (created, url_path, body) = api.changes
    assert (created, url_path) == ("POST", pods)
    assert body["metadata"]["name"] == "kube-apiserver-rke-cp02"
    assert body["metadata"]["labels"]["component"] == "kube-apiserver"
    assert body["metadata"]["annotations"]["kubernetes.io/config.source"] == "file"
    assert body["metadata"]["ownerReferences"][0]["uid"] == "node-uid"
    assert body["spec"]["nodeName"] == "rke-cp02"
    assert sorted(change[:2] for change in deleted) == [
        ("DELETE", f"{pods}/{name}?gracePeriodSeconds=0")
        for name in ("gone-rke-cp02", "kube-apiserver-rke-cp02")
    ]


def test_only_dead_containers_are_started(node_dirs, monkeypatch):
    for pod in components.build_server_pods(_CONFIG)[:3]:
        containers.write_static_manifest(pod, "rke-cp02")
    assert sorted(path.name for path in (node_dirs / "pod-manifests").iterdir()) == [
        "etcd.yaml",
        "kube-apiserver.yaml",
        "kube-controller-manager.yaml",
    ]
    started: list[str] = []

    class Done:
        returncode = 0
        stdout = "active\n\nfailed\n\nactivating\n"

    def systemctl(argv, **_):
        if argv[1] == "start":
            started.append(argv[-1])
        return Done()

    monkeypatch.setattr(containers.subprocess, "run", systemctl)
    assert containers.start_stopped_containers() == ["kube-apiserver"]
    assert started == ["rke2-container@kube-apiserver.service"]


@pytest.mark.usefixtures("node_dirs")
def test_a_restart_replaces_only_the_pods_whose_manifest_changed(monkeypatch):
    etcd_pod, api_pod, *_ = pods = components.build_server_pods(_CONFIG)
    for pod in pods:
        containers.write_static_manifest(pod, "rke-cp02")
        containers.record_static_pod_start(pod.component, pod.build_manifest("rke-cp02"))
    running = containers.read_static_sandboxes()
    commands = []
    monkeypatch.setattr(containers, "_run_systemctl", lambda *argv: commands.append(argv))

    containers.remove_stale_manifests()
    containers.write_static_manifest(etcd_pod, "rke-cp02")
    containers.stop_outdated_containers()
    assert running.keys() - containers.read_static_manifests() == {"kube-apiserver", "kube-proxy"}
    assert commands == []

    containers.write_static_manifest(dataclasses.replace(api_pod, image="newer"), "rke-cp02")
    assert containers.read_static_sandboxes() == running
    containers.stop_outdated_containers()
    assert commands == [("stop", "kube-apiserver")]
    assert containers.list_outdated_pods() == []


@pytest.fixture
def listening(tmp_path, monkeypatch):
    """Return a function that starts a supervisor on a free port and returns its URL."""
    pki = ClusterPki()
    for path, content in pki.build_pem_files(topology.CONTROL_PLANES[0]).items():
        if path.startswith("server/tls/") and path.count("/") == 2:
            (tmp_path / path.removeprefix("server/tls/")).write_text(content)
    monkeypatch.setattr(supervisor, "TLS", tmp_path)

    def start(members):
        routes = {("GET", supervisor.MEMBERS_URL_PATH): lambda _: members()}
        started = supervisor.Supervisor("right", routes, port=0)
        started.start()
        return f"https://127.0.0.1:{started.port}"

    return start


def test_the_supervisor_requires_the_token_to_list_members(listening):
    url = listening(lambda: [{"name": "rke-cp01-0"}])
    assert supervisor.fetch_etcd_members(url, "right") == [{"name": "rke-cp01-0"}]
    with pytest.raises(RuntimeError, match="401"):
        supervisor.fetch_etcd_members(url, "wrong")


def test_the_supervisor_reports_etcd_errors(listening):
    def broken():
        raise etcd.EtcdError("no leader")

    with pytest.raises(RuntimeError, match=r"500.*no leader"):
        supervisor.fetch_etcd_members(listening(broken), "right")


def test_a_bare_tcp_probe_does_not_keep_others_waiting(listening):
    url = listening(list)
    host, port = url.removeprefix("https://").split(":")
    with socket.create_connection((host, int(port)), timeout=5):
        assert supervisor.fetch_etcd_members(url, "right") == []
