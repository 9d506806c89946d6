"""Tests that the suite can parse the output of the fake commands, which imitates RKE2's."""

import hashlib
import io
import re
import socket
from datetime import UTC, datetime

import pytest

from machines import topology
from machines.guest import (
    __main__ as commands,
)
from machines.guest import (
    components,
    containers,
    crictl,
    encryption,
    etcd,
    podlog,
    server,
    supervisor,
)
from rke2_acceptance.cluster.queries.log_lines import parse_log_line
from rke2_acceptance.cluster.queries.requests import CommandResult, HostCommand
from rke2_acceptance.components.etcd.snapshots import (
    parse_save_output,
    parse_snapshot_list,
)
from rke2_acceptance.components.nodes.journal import parse_pod_log
from rke2_acceptance.components.restore_drill.verification import parse_pod_sandboxes
from rke2_acceptance.components.secrets.encryption import parse_encryption_status
from selftests.machines.control_plane import CONFIG, FIRST, create_control_plane_files

_SNAPSHOT = b"a page" + b"\0" * 506


class FakeApi:
    """A fake API that lists nodes, each with its encryption hash annotation or without one."""

    def __init__(self, hashes):
        self.hashes = hashes

    def request(self, method, path, body=None, patch="merge"):
        del method, path, body, patch
        items = [
            {"metadata": {"name": name, "annotations": {encryption.HASH_ANNOTATION: value}}}
            if value
            else {"metadata": {"name": name}}
            for name, value in self.hashes.items()
        ]
        return {"items": items}


@pytest.fixture
def node(tmp_path, monkeypatch):
    """Return a control plane's data directory."""
    return create_control_plane_files(tmp_path, monkeypatch)


@pytest.fixture
def serving(node, monkeypatch):
    """Start a supervisor with a fake etcd and return the nodes' mutable hash annotations."""

    def save(path):
        path.write_bytes(_SNAPSHOT + hashlib.sha256(_SNAPSHOT).digest())

    monkeypatch.setattr(etcd, "run_etcdctl_json", lambda *_, **__: {})
    monkeypatch.setattr(etcd, "save_snapshot", save)
    hashes = {
        machine.name: encryption.compute_hash_annotation() for machine in topology.CONTROL_PLANES
    }
    routes = server.build_supervisor_routes(FakeApi(hashes), CONFIG)
    started = supervisor.Supervisor("right", routes, port=0)
    started.start()
    monkeypatch.setattr(supervisor, "LOCAL_URL", f"https://127.0.0.1:{started.port}")
    return hashes


def _output(captured, status):
    request = HostCommand(FIRST.name, "rke2", 1.0)
    now = datetime.now(UTC)
    return CommandResult(request, status, captured.out.encode(), captured.err.encode(), now, 0.1)


@pytest.mark.usefixtures("serving")
def test_a_saved_snapshot_is_named_on_stderr_and_listed(node, capsys):
    status = commands.main(["etcd-snapshot", "save", "--name", "pre-addons-fase6"])
    captured = capsys.readouterr()
    saved = parse_save_output(_output(captured, status), FIRST.name, "pre-addons-fase6")
    assert captured.out == ""
    assert saved.snapshot is not None
    warned = re.findall(r'level=warning msg="Unknown flag --(\S+) found in', captured.err)
    keys = ["token", *["tls-san"] * 4, "cluster-cidr", "service-cidr", "cni"]
    assert warned == keys
    assert captured.err.count(r"config.yaml, skipping\n") == len(keys)
    path = node / "server/db/snapshots" / saved.snapshot.name
    assert path.stat().st_mode & 0o777 == 0o600
    assert commands.main(["etcd-snapshot", "ls", "-o", "json"]) == 0
    (row,) = parse_snapshot_list(capsys.readouterr().out)
    assert (row.path, row.size, row.ready) == (str(path), 544, True)
    assert commands.main(["etcd-snapshot", "ls"]) == 0
    heading, line = capsys.readouterr().out.splitlines()
    assert heading.split() == ["Name", "Location", "Size", "Created"]
    assert line.split()[:3] == [row.name, row.location, "544"]


@pytest.mark.usefixtures("serving")
def test_an_empty_list_is_a_heading(capsys):
    assert commands.main(["etcd-snapshot", "list"]) == 0
    assert capsys.readouterr().out == "Name Location Size Created\n"


@pytest.mark.usefixtures("serving")
def test_a_save_that_fails_on_the_server_is_silent(monkeypatch, capsys):
    def full(_):
        raise etcd.EtcdError("no space left on device")

    monkeypatch.setattr(etcd, "save_snapshot", full)
    status = commands.main(["etcd-snapshot", "save", "--name=full"])
    assert parse_save_output(_output(capsys.readouterr(), status), FIRST.name, "full").names == ()
    assert status == 0


@pytest.mark.parametrize(
    ("argv", "message"),
    [
        (["etcd-snapshot", "ls"], "connect: connection refused"),
        (["secrets-encrypt", "status"], "connect: connection refused"),
        (["etcd-snapshot", "ls", "-o", "wide"], "Error: invalid output format: wide"),
    ],
)
@pytest.mark.usefixtures("node")
def test_a_stopped_server_is_reported_as_rke2_reports_it(argv, message, monkeypatch, capsys):
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    monkeypatch.setattr(supervisor, "LOCAL_URL", f"https://127.0.0.1:{port}")
    assert commands.main(argv) == 1
    last = parse_log_line(capsys.readouterr().err.splitlines()[-1])
    assert last.level is not None
    assert last.level.value == "fatal"
    assert last.message.startswith("Error: ")
    assert message in last.message


def test_command_errors_match_those_of_rke2(serving, node, capsys):
    assert commands.main(["etcd-snapshot", "restore"]) == 3
    assert "No help topic for 'restore'" in capsys.readouterr().err
    del serving[FIRST.name]
    assert commands.main(["secrets-encrypt", "status"]) == 1
    message = capsys.readouterr().err
    assert re.search(
        r"see server log for details: Internal error .*secret-encrypt error ID", message
    )
    (node / "server/token").write_text("wrong\n")
    assert commands.main(["secrets-encrypt", "status"]) == 1
    assert "see server log for details: not authorized" in capsys.readouterr().err
    (node / "server/token").unlink()
    assert commands.main(["secrets-encrypt", "status"]) == 1
    assert "server/token: no such file or directory" in capsys.readouterr().err


@pytest.mark.parametrize("form", [["-o", "json"], []], ids=["json", "text"])
def test_the_encryption_status_is_the_node_s_own(serving, form, capsys):
    assert commands.main(["secrets-encrypt", "status", *form]) == 0
    healthy = parse_encryption_status(capsys.readouterr().out)
    assert (healthy.enabled, healthy.stage, healthy.hashes_match) == (True, "start", True)
    assert str(healthy.active) == "AES-CBC aescbckey"
    serving["rke-cp02"] = None
    serving["rke-cp03"] = "start-other"
    assert commands.main(["secrets-encrypt", "status", *form]) == 0
    differing = parse_encryption_status(capsys.readouterr().out)
    assert differing.hash_error == "hash does not match between rke-cp01 and rke-cp03"


def test_crictl_knows_the_static_pods_by_their_manifests(node, monkeypatch, capsys):
    del node
    argv = ["--runtime-endpoint", crictl._CONTAINERD_SOCKET, "pods", "-o", "json"]
    for pod in components.build_server_pods(CONFIG)[:2]:
        containers.write_static_manifest(pod, FIRST.name)
    monkeypatch.setattr(
        containers, "get_container_states", lambda: {"etcd": "active", "kube-apiserver": "failed"}
    )
    assert commands.main(["crictl", *argv]) == 0
    etcd_pod, api_pod = parse_pod_sandboxes(capsys.readouterr().out)
    assert (str(etcd_pod), etcd_pod.ready) == ("kube-system/etcd-rke-cp01", True)
    assert etcd_pod.uid == containers.get_pod_uid(containers.read_static_manifests()["etcd"])
    assert not api_pod.ready
    monkeypatch.setattr(containers, "get_container_states", lambda: {"etcd": "inactive"})
    assert commands.main(["crictl", *argv]) == 1
    assert "containerd.sock: connect: connection refused" in capsys.readouterr().err


def test_crictl_finds_the_etcd_container_and_runs_only_etcdctl_in_it(
    node, monkeypatch, capfd, tmp_path
):
    del node
    for pod in components.build_server_pods(CONFIG)[:2]:
        containers.write_static_manifest(pod, FIRST.name)
    monkeypatch.setattr(
        containers, "get_container_states", lambda: {"etcd": "active", "kube-apiserver": "active"}
    )
    (tmp_path / "etcdctl").symlink_to("/bin/echo")
    monkeypatch.setattr(crictl, "PROGRAMS", tmp_path)
    prefix = ["crictl", "--runtime-endpoint", crictl._CONTAINERD_SOCKET]
    label = "io.kubernetes.pod.namespace=kube-system"

    assert commands.main([*prefix, "ps", "-q", "--name", "^etcd$", "--label", label]) == 0
    (container,) = capfd.readouterr().out.split()
    assert commands.main([*prefix, "exec", container, "etcdctl", "alarm", "list"]) == 0
    assert capfd.readouterr().out == "alarm list\n"
    assert commands.main([*prefix, "exec", container, "sh"]) == 1
    assert commands.main([*prefix, "exec", "", "etcdctl"]) == 1


def test_a_container_s_log_is_in_containerd_s_form(node):
    containers.write_static_manifest(components.build_server_pods(CONFIG)[0], FIRST.name)
    manifest = containers.read_static_manifests()["etcd"]
    log_path = podlog.get_log_path(manifest).relative_to(node.parent / "pods")
    assert re.fullmatch(r"kube-system_etcd-rke-cp01_[0-9a-f]{32}/etcd/0\.log", str(log_path))
    log = io.BytesIO()
    podlog.copy_log_lines(io.BytesIO(b"short\n" + b"x" * 20_000 + b"\n"), log)
    first, second = parse_pod_log(log.getvalue().decode())
    assert (first.text, second.text) == ("short", "x" * 20_000)
