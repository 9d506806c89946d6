"""Tests of the parsers for Ceph, CSI and volume output, with real and with arbitrary input."""

import json
from contextlib import suppress
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.cluster.inventory.cluster import ProxmoxNode
from rke2_acceptance.cluster.queries.findings import format_findings
from rke2_acceptance.cluster.queries.kube.model import parse_object
from rke2_acceptance.cluster.queries.kube.pod_logs import PodLog, parse_container_log
from rke2_acceptance.cluster.queries.kube.storage import StorageClass
from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.ceph.ceph_cluster import (
    parse_monitor_dump,
    parse_osd_dump,
    parse_placement_groups,
)
from rke2_acceptance.components.ceph.csi.logs import check_csi_errors_resolved, summarize_csi_logs
from rke2_acceptance.components.ceph.csi.settings import (
    parse_ceph_user,
    parse_csi_config_file,
)
from rke2_acceptance.components.ceph.csi.volume_lifecycle import MountedDevice, find_mounted_device
from rke2_acceptance.components.ceph.csi.volumes import (
    Rbd,
    parse_claim,
    parse_rbd_images,
    parse_rbd_trash,
    parse_volume,
    parse_volumes,
)
from selftests.components.ceph.ceph import MONITOR_DUMP, OSD_DUMP
from selftests.components.fuzzing import ParserFuzzTests, quick
from selftests.components.gate_runner import run_gate
from selftests.components.joined import build_joined_world
from selftests.components.world import Reply, World, wetopi

CLASS = {
    "kind": "StorageClass",
    "metadata": {"name": "ceph-rbd", "uid": "u"},
    "provisioner": "rbd.csi.ceph.com",
    "allowVolumeExpansion": True,
    "reclaimPolicy": "Delete",
    "volumeBindingMode": "WaitForFirstConsumer",
    "parameters": {
        "clusterID": "6c4f1d3e",
        "pool": "kubernetes",
        "csi.storage.k8s.io/provisioner-secret-name": "csi-rbd-secret",
        "csi.storage.k8s.io/provisioner-secret-namespace": "kube-system",
        "csi.storage.k8s.io/node-stage-secret-name": "csi-rbd-secret",
        "csi.storage.k8s.io/node-stage-secret-namespace": "kube-system",
        "csi.storage.k8s.io/controller-expand-secret-name": "csi-rbd-secret",
        "csi.storage.k8s.io/controller-expand-secret-namespace": "kube-system",
    },
}
CLAIM = {
    "kind": "PersistentVolumeClaim",
    "metadata": {"name": "c", "uid": "u", "creationTimestamp": "2026-08-30T03:00:00Z"},
    "spec": {"volumeName": "pvc-u"},
    "status": {"phase": "Bound"},
}
VOLUME = {
    "kind": "PersistentVolume",
    "metadata": {"name": "pvc-u"},
    "spec": {
        "claimRef": {"name": "c", "namespace": "n", "uid": "u"},
        "csi": {
            "driver": "rbd.csi.ceph.com",
            "volumeHandle": "0001-u",
            "volumeAttributes": {"imageName": "csi-vol-1", "pool": "kubernetes"},
        },
        "persistentVolumeReclaimPolicy": "Retain",
    },
    "status": {"phase": "Released"},
}
STATIC = {"metadata": {"name": "nfs"}, "spec": {"nfs": {"server": "x", "path": "/"}}, "status": {}}
VOLUMES = {"kind": "PersistentVolumeList", "items": [VOLUME, STATIC]}
IMAGES = '["csi-vol-1","csi-vol-2"]'
TRASH = '[{"id":"1e7a","name":"csi-vol-3"}]'
TRACKED = "csiConfig:\n  - clusterID: 6c4f1d3e  # fsid\n    monitors: [192.168.96.10:6789]\n"
LOG = (
    "2026-08-30T03:00:00.123456789Z "
    "I0830 03:00:00.000000       1 utils.go:1] GRPC response: {} pvc\n"
    "2026-08-30T03:00:01+02:00 plain text\n"
)
SECRET = {"kind": "Secret", "data": {"userID": "a3ViZXJuZXRlcw==", "userKey": "a2V5"}}
MOUNTS = "overlay / overlay rw 0 0\n/dev/rbd0 /mnt/data ext4 rw 0 0\n"


def build_secrets_world(existing=("csi-rbd-secret", "another-secret")):
    """Return a cluster that has these Secrets in kube-system, and no others."""
    world = build_joined_world()
    read_document = world.document

    def read_secret(path, now):
        directory, _, name = path.partition("/secrets/")
        if not name:
            return read_document(path, now)
        if directory.endswith("/kube-system") and name in existing:
            return 200, SECRET
        return 404, {"kind": "Status", "reason": "NotFound", "details": {"name": name}}

    world.document = read_secret
    return world


def run_class_gate(text, world=None):
    world = world or build_secrets_world()
    world.bodies[StorageClass.path_of("ceph-rbd")] = Reply(text)
    outcome = run_gate(world, "F2.class")
    json.dumps(outcome.facts)
    return outcome


def check_class_text(text):
    parse_object(text, StorageClass)
    return run_class_gate(text).text


def check_log_text(text):
    logs = [PodLog("p", parse_container_log("c", text))]
    json.dumps(summarize_csi_logs(logs, ("pvc", "")))
    with suppress(InconclusiveError):
        return format_findings(check_csi_errors_resolved(logs, ("pvc",)))
    return None


SAMPLES = {
    "class": (check_class_text, json.dumps(CLASS)),
    "claim": (parse_claim, json.dumps(CLAIM)),
    "volume": (parse_volume, json.dumps(VOLUME)),
    "volumes": (parse_volumes, json.dumps(VOLUMES)),
    "monitors": (parse_monitor_dump, MONITOR_DUMP),
    "osds": (parse_osd_dump, OSD_DUMP),
    "groups": (
        parse_placement_groups,
        '{"pgmap":{"pgs_by_state":[{"state_name":"unknown","count":1}]}}',
    ),
    "images": (parse_rbd_images, IMAGES),
    "trash": (parse_rbd_trash, TRASH),
    "tracked": (lambda text: parse_csi_config_file("values.yaml", text), TRACKED),
    "log": (check_log_text, LOG),
    "secret": (parse_ceph_user, json.dumps(SECRET)),
    "mounts": (
        lambda text: MountedDevice(find_mounted_device(text, "/mnt/data")).is_not_rbd,
        MOUNTS,
    ),
}


class TestAnyAnswer(ParserFuzzTests):
    samples = SAMPLES


@quick
@given(data=st.data())
def test_the_content_of_a_secret_is_not_kept(data):
    """The parsed result never contains the values of the Secret's keys."""
    content = data.draw(st.text(min_size=8, max_size=40))
    text = json.dumps({"data": {"userID": content, "userKey": content}})
    assert content not in repr(parse_ceph_user(text))


def test_pool_listings_are_parsed():
    assert parse_rbd_images(IMAGES) == {"csi-vol-1", "csi-vol-2"}
    assert parse_rbd_images("[]") == frozenset()
    assert parse_rbd_trash(TRASH) == {"csi-vol-3"}
    assert parse_rbd_trash("[]") == frozenset()
    for parse in (parse_rbd_images, parse_rbd_trash):
        for text in ("", "null", "{}", "csi-vol-1\n"):
            with pytest.raises(ParseError):
                parse(text)
    with pytest.raises(ParseError):
        parse_rbd_trash(IMAGES)
    with pytest.raises(ParseError):
        parse_rbd_trash('[{"id":"1e7a","name":""}]')


def test_volumes_of_any_driver_are_listed_with_the_namespace_of_their_claim():
    ceph, nfs = parse_volumes(json.dumps(VOLUMES))
    assert (ceph.claim_namespace, ceph.image, ceph.pool, ceph.is_retained) == (
        "n",
        "csi-vol-1",
        "kubernetes",
        True,
    )
    assert (nfs.claim_namespace, nfs.image, nfs.is_retained) == ("", "", False)


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({}, ""),
        ({"allowVolumeExpansion": None}, None),
        ({"allowVolumeExpansion": False}, "allowVolumeExpansion is False, expected True"),
        ({"provisioner": "cephfs.csi.ceph.com"}, "expected 'rbd.csi.ceph.com'"),
        ({"provisioner": "x.rbd.csi.ceph.com"}, "expected 'rbd.csi.ceph.com'"),
        ({"reclaimPolicy": "Retain"}, "is 'Retain', expected 'Delete'"),
        ({"parameters": {**CLASS["parameters"], "pool": "kubernetes2"}}, "expected 'kubernetes'"),
        ({"parameters": {**CLASS["parameters"], "clusterID": "<id>"}}, "clusterID is"),
        ({"parameters": {}}, "node-stage-secret-name is None"),
    ],
)
def test_storage_class_settings(change, message):
    verdict = {None: "UNKNOWN", "": "PASS"}.get(message, "FAIL")
    run_class_gate(json.dumps({**CLASS, **change})).expect(verdict, message or "")


@pytest.mark.parametrize(
    ("prefix", "verdict"),
    [("secret", "PASS"), ("controller-expand-secret", "PASS"), ("node-expand-secret", "FAIL")],
)
def test_expansion_needs_its_own_secret_or_the_default_one(prefix, verdict):
    parameters = {key: value for key, value in CLASS["parameters"].items() if "expand" not in key}
    parameters[f"csi.storage.k8s.io/{prefix}-name"] = "another-secret"
    parameters[f"csi.storage.k8s.io/{prefix}-namespace"] = "kube-system"
    run_class_gate(json.dumps(CLASS | {"parameters": parameters})).expect(verdict)


def test_missing_class_fields_take_the_api_defaults():
    minimal = {key: CLASS[key] for key in ("kind", "metadata", "provisioner")}
    storage_class = parse_object(json.dumps(minimal), StorageClass)
    assert (storage_class.expands, storage_class.reclaim, storage_class.binding) == (
        False,
        "Delete",
        "Immediate",
    )


def rbd_requests(names, *proxmox):
    cluster = replace(wetopi(), names=names, proxmox=proxmox)
    return Rbd.pool_contents.first_requests(cluster, "kubernetes")


def test_rbd_runs_on_the_configured_host():
    images, trash = rbd_requests({"rbd_host": "rke-cp02", "rbd_user": "csi-reader"})
    assert isinstance(images, HostCommand)
    assert isinstance(trash, HostCommand)
    assert images.host == "rke-cp02"
    assert images.command == "sudo -n rbd --id csi-reader ls kubernetes --format json"
    assert trash.command == "sudo -n rbd --id csi-reader trash ls kubernetes --format json --all"
    (first, _) = rbd_requests({"rbd_host": "px1"}, ProxmoxNode("px1", "192.0.2.11", 22, "root"))
    assert isinstance(first, HostCommand)
    assert (first.host, first.command) == ("px1", "rbd ls kubernetes --format json")


def test_a_missing_rbd_host_is_reported_with_setup_steps():
    for names, reason in (
        ({}, "has no `rbd_host`"),
        ({"rbd_host": "mon1"}, "`rbd_host: mon1`, which"),
    ):
        assert rbd_requests(names) == []
        cluster = replace(wetopi(), names=names)
        with pytest.raises(InconclusiveError) as error:
            Rbd(cluster, World(cluster)).pool_contents("kubernetes")
        text = str(error.value)
        assert reason in text
        for part in (
            "wetopi.yaml",
            "wetopi-ops01, rke-cp01",
            "ceph-common",
            "mon_host = 192.168.96.10",
            "`rbd_host: HOST` and `rbd_user: USER` under `names:`",
            "profile rbd-read-only pool=kubernetes",
            "on a Ceph host: rbd ls kubernetes; rbd trash ls --all kubernetes",
        ):
            assert part in text
