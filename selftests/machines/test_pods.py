"""Tests of the parts of the lab with real pods that need neither root nor a running lab."""

import hashlib
import http.client
import io
import json
import tarfile
import threading
from http.server import ThreadingHTTPServer
from pathlib import Path

import pytest
import yaml

from machines import inventory as lab_inventory
from machines import lab, render, topology
from machines.errors import LabError
from machines.faults import FAULTS
from machines.guest import components
from machines.guest.config import Config
from machines.guest.real import manifests, registry
from machines.pods.health import BrokenWorkload
from machines.pods.images import ImageLayer, ImageStore
from machines.suite import UnexpectedResultError
from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.cluster.inventory.parts import Cni, Part

CONFIG = Config("token", None, "10.64.0.0/14", "10.68.0.0/16", "rke-cp01", "10.72.0.21")


@pytest.fixture
def fetch(tmp_path, monkeypatch):
    """Serve one image from a registry on loopback, and return a function that requests a path."""
    store = ImageStore(tmp_path / "registry")
    content = ImageLayer({"bin/tool": "text"}, {"bin/alias": "tool"}, {"tmp": 0o1777})
    store.add_image("busybox:1.36", [store.add_layer(content)])
    monkeypatch.setattr(registry, "DIRECTORY", tmp_path / "registry")
    server = ThreadingHTTPServer(("127.0.0.1", 0), registry._Handler)
    threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()

    def request(path):
        connection = http.client.HTTPConnection(*server.server_address)
        try:
            connection.request("GET", path)
            response = connection.getresponse()
            return response.status, response.getheader("Docker-Content-Digest"), response.read()
        finally:
            connection.close()

    yield request
    server.shutdown()
    server.server_close()


def test_an_image_can_be_pulled_as_containerd_pulls_it(fetch):
    status, digest, body = fetch("/v2/library/busybox/manifests/1.36?ns=docker.io")
    assert (status, digest) == (200, f"sha256:{hashlib.sha256(body).hexdigest()}")
    (descriptor,) = json.loads(body)["layers"]
    _, _, blob = fetch(f"/v2/library/busybox/blobs/{descriptor['digest']}")
    assert len(blob) == descriptor["size"]
    with tarfile.open(fileobj=io.BytesIO(blob)) as archive:
        assert archive.getnames() == ["bin", "tmp", "bin/tool", "bin/alias"]
        assert archive.getmember("tmp").mode == 0o1777
        assert archive.extractfile("bin/alias").read() == b"text"


@pytest.mark.parametrize(
    "path", ["/v2/library/busybox/manifests/1.37", "/v2/a/blobs/tags.json", "/v2/a/blobs/sha256:.."]
)
def test_the_registry_serves_nothing_but_images(fetch, path):
    assert fetch(path)[0] == 404


def test_a_static_pod_mounts_every_file_that_its_command_names():
    for pod in components.build_server_pods(CONFIG):
        (container,) = manifests.build_manifest(pod)["spec"]["containers"]
        mounts = [Path(mount["mountPath"]) for mount in container["volumeMounts"]]
        values = [argument.rpartition("=")[2] for argument in container["command"]]
        paths = [Path(value) for value in values if value.startswith("/")]
        assert paths
        assert [path for path in paths if not any(map(path.is_relative_to, mounts))] == []


def test_an_upgrade_replaces_both_images():
    versions = (topology.POD_LAB_VERSION, topology.POD_LAB_UPGRADE_VERSION)
    for get_image in (components.get_etcd_image, components.get_kubernetes_image):
        assert len(set(map(get_image, versions))) == 2


def test_the_inventory_describes_an_ordinary_cluster_with_the_configured_cni(tmp_path):
    path = tmp_path / "inventory.yaml"
    path.write_text(lab_inventory.render_pod_lab_inventory(key="key", known_hosts="known_hosts"))
    cluster = load_inventory(path)
    config = render.render_server_config(topology.CONTROL_PLANES[0], "token", real_pods=True)
    assert cluster.network.cni is Cni(yaml.safe_load(config)["cni"])
    assert [node.name for node in cluster.nodes] == [node.name for node in topology.NODES]
    assert not cluster.has(Part.CILIUM)


def test_the_runbook_and_its_faults_do_not_use_a_lab_with_real_pods(state):
    state.mkdir()
    lab.LabState(topology.Phase.D, "layers", real_pods=True).save()
    assert lab.get_current_phase() is None
    with pytest.raises(LabError, match="needs the runbook's lab"):
        FAULTS[0].activate()


def test_a_broken_workload_needs_its_code_and_texts_in_one_finding():
    expected = BrokenWorkload("a crash loop", "web", "BackOff", "H17.crash-loop", ("web",))
    expected.require_in([{"id": "H17.crash-loop shop/web"}])
    with pytest.raises(UnexpectedResultError):
        expected.require_in([{"id": "H17.crash-loop shop/db"}, {"id": "H17.restarts shop/web"}])
