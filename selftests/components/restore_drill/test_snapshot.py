"""Tests that a snapshot is saved, intact, private and copied off its node (P2 and P3)."""

from dataclasses import replace
from datetime import UTC, datetime
from ipaddress import IPv4Address
from unittest.mock import Mock

import pytest

from rke2_acceptance.cluster.inventory.cluster import Vm
from rke2_acceptance.cluster.queries.host.files import FileStat
from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.etcd.snapshot_files import (
    CopyPermissions,
    SnapshotFile,
    check_bastion_is_not_server,
    check_copy_is_private,
    check_copy_matches,
    check_enough_space,
    check_no_snapshot_in_tmp,
    check_snapshot_intact,
    get_colocation_warning,
)
from rke2_acceptance.components.etcd.snapshots import (
    ListedSnapshot,
    SaveResult,
    SnapshotName,
    check_snapshot_listed,
    check_snapshot_saved,
    parse_save_output,
)
from rke2_acceptance.components.restore_drill import snapshot as restore_snapshot
from rke2_acceptance.components.restore_drill.snapshot import (
    Marker,
    check_taken_after_marker,
    get_bastion_snapshot_dir,
)
from selftests.components.world import Reply, build_result, wetopi

BASE, NODE = "pre-addons-fase6", "rke-cp01"
NAME = f"{BASE}-{NODE}-1796044509"
PATH = f"/var/lib/rancher/rke2/server/db/snapshots/{NAME}"
SNAPSHOT = SnapshotName(NAME, BASE, NODE, 1796044509, compressed=False)
HASH = "a" * 64


def assert_findings(findings, expected_text):
    """Assert that the findings contain the text, or that there are none if it is empty."""
    assert bool(findings) is bool(expected_text)
    assert expected_text in "".join(findings)


@pytest.mark.parametrize("directory", ["~/rke2-snapshots", "/srv/backup/rke2", "~/a.b/c-d_e"])
def test_the_inventory_says_where_the_copy_is_kept(directory):
    assert get_bastion_snapshot_dir(wetopi()) == "~/rke2-snapshots"
    assert (
        get_bastion_snapshot_dir(replace(wetopi(), operations={"snapshots": directory}))
        == directory
    )
    assert get_bastion_snapshot_dir(replace(wetopi(), operations={})) == "~/rke2-snapshots"


@pytest.mark.parametrize(
    "directory", ["", "snapshots", "~", "/", "/a b", "~/x;rm -rf ~", "/a/$HOME"]
)
def test_unsafe_snapshot_directory_is_inconclusive(directory):
    with pytest.raises(InconclusiveError, match=r"operations\.snapshots is "):
        get_bastion_snapshot_dir(replace(wetopi(), operations={"snapshots": directory}))


@pytest.mark.parametrize(
    ("rc", "names", "error_message", "expected_text"),
    [
        (0, (NAME,), "", ""),
        (0, (), "", "it saved nothing"),
        (0, (), "", "did not save the expected snapshot"),
        (0, (NAME, NAME), "", "expected one"),
        (0, ("on-demand-rke-cp01-1",), "", "expected one"),
        (0, (f"{NAME}.zip",), "", "is compressed"),
        (1, (), "Error: see server log for details: etcd-snapshot error ID 1", "error ID 1"),
        (1, (), "Error: failed to get CA certs: connection refused", "exited with status 1"),
        (3, (), "No help topic for 'save'", "exited with status 3"),
        (1, (NAME,), "", "exited with status 1"),
    ],
)
def test_check_snapshot_saved(rc, names, error_message, expected_text):
    assert_findings(
        check_snapshot_saved(SaveResult(NODE, BASE, rc, names, error_message)), expected_text
    )


@pytest.mark.parametrize(
    "error_message",
    [
        "Error: Post: context deadline exceeded (Client.Timeout exceeded while awaiting headers)",
        "Error: open /var/lib/rancher/rke2/server/token: permission denied",
        "Error: see server log for details: not authorized",
    ],
)
def test_denied_or_timed_out_save_is_inconclusive(error_message):
    with pytest.raises(InconclusiveError, match="is not known"):
        check_snapshot_saved(SaveResult(NODE, BASE, 1, (), error_message))


def row(**changes):
    values = {"name": NAME, "node": NODE, "location": f"file://{PATH}", "size": 544, "ready": True}
    return ListedSnapshot(**(values | changes))


@pytest.mark.parametrize(
    ("rows", "expected_text"),
    [
        ([row()], ""),
        ([row(), row(location="s3://bucket/x")], ""),
        ([row(), row(name="other", size=0)], ""),
        ([], "has 0 local files"),
        ([row(), row()], "has 2 local files"),
        ([row(location="s3://bucket/x")], "has 0 local files"),
        ([row(name=f"{NAME}.part")], "has 0 local files"),
        ([row(size=0)], "has 0 bytes"),
        ([row(ready=False, error="no space left")], "`no space left`"),
        ([row(node="rke-cp02")], "listed for node `rke-cp02`"),
        ([row(location=f"file:///tmp/{NAME}")], "expected a normalized path under"),
        ([row(location=f"file:///var/lib/rancher/rke2/../{NAME}")], "expected a normalized path"),
        ([row(location="file://relative")], "expected a normalized path"),
    ],
)
def test_check_snapshot_listed(rows, expected_text):
    assert_findings(check_snapshot_listed(rows, SNAPSHOT), expected_text)


@pytest.mark.parametrize(("seconds", "passes"), [(0, True), (5, True), (-1, False)])
def test_snapshot_must_not_be_older_than_the_marker(seconds, passes):
    created = datetime.fromtimestamp(SNAPSHOT.timestamp - seconds, UTC)
    assert (check_taken_after_marker(SNAPSHOT, Marker("m", "u", created, "r")) == ()) is passes


def file(host=NODE, path=PATH, **changes):
    intact = SnapshotFile(host, path, "regular file", 651296, 1, "b" * 64, HASH, HASH)
    return replace(intact, **changes)


@pytest.mark.parametrize(
    ("snapshot_file", "expected_text"),
    [
        (file(), ""),
        (None, "does not exist"),
        (file(kind="regular empty file", size=0, trailer=""), "is a `regular empty file`"),
        (file(kind="symbolic link"), "is a `symbolic link`"),
        (file(kind="directory"), "is a `directory`"),
        (file(size=651264), "not a multiple of 512 plus 32"),
        (file(size=31), "not a multiple of"),
        (file(trailer="c" * 64), "is corrupt"),
        (file(trailer="", body_sha256=""), "is corrupt"),
        (file(path=f"{PATH}.zip"), "is compressed"),
    ],
)
def test_check_snapshot_intact(snapshot_file, expected_text):
    assert_findings(check_snapshot_intact(snapshot_file, NODE, PATH), expected_text)


@pytest.mark.parametrize(
    ("copy", "passes"),
    [
        (file("ops01"), True),
        (file("ops01", sha256="d" * 64), False),
        (file("ops01", size=544), False),
    ],
)
def test_both_digests_are_equal(copy, passes):
    findings = check_copy_matches(file(), copy)
    assert (findings == ()) is passes
    assert passes or "rke-cp01" in findings[0]


def test_two_files_without_a_digest_are_not_equal():
    assert check_copy_matches(file(sha256=""), file(sha256=""))


def facts(mode, kind, user="ubuntu"):
    return FileStat(mode, user, user, kind)


DIRECTORY, COPY = facts(0o700, "directory"), facts(0o600, "regular file")


@pytest.mark.parametrize(
    ("directory", "copy", "expected_text"),
    [
        (DIRECTORY, COPY, ""),
        (facts(0o755, "directory"), COPY, "its directory is ubuntu:ubuntu 0755"),
        (DIRECTORY, facts(0o644, "regular file"), "it is ubuntu:ubuntu 0644"),
        (DIRECTORY, facts(0o600, "regular file", "root"), "belongs to `root`"),
        (DIRECTORY, facts(0o600, "symbolic link"), "symbolic link"),
        (None, COPY, "does not exist"),
        (DIRECTORY, None, "does not exist"),
    ],
)
def test_a_copy_is_private(directory, copy, expected_text):
    assert_findings(
        check_copy_is_private(CopyPermissions("ops01", "~/rke2-snapshots/x", directory, copy)),
        expected_text,
    )


def test_separate_bastion_passes():
    assert check_bastion_is_not_server(wetopi()) == ()


def test_bastion_that_is_a_server_fails():
    cluster = wetopi()
    lan = replace(cluster.bastion, lan_address=IPv4Address("10.72.0.22"))
    assert "rke-cp02, a server" in check_bastion_is_not_server(replace(cluster, bastion=lan))[0]
    renamed = replace(cluster.bastion, name="rke-cp03")
    assert check_bastion_is_not_server(replace(cluster, bastion=renamed))


def test_same_proxmox_node_is_a_warning():
    cluster = wetopi()
    first = cluster.first_control_plane.vm
    assert first is not None
    bastion = replace(cluster.bastion, vm=Vm(first.proxmox_node, 1))
    finding = get_colocation_warning(replace(cluster, bastion=bastion))
    assert not check_bastion_is_not_server(replace(cluster, bastion=bastion))
    assert f"runs on {first.proxmox_node}, like rke-cp01" in finding


def test_unknown_proxmox_node_is_a_warning():
    cluster = wetopi()
    assert "`proxmox_node`" in get_colocation_warning(
        replace(cluster, bastion=replace(cluster.bastion, vm=None))
    )


@pytest.mark.parametrize(("free", "passes"), [(100, True), (99, False)])
def test_check_enough_space(free, passes):
    findings = check_enough_space(free, 100, "ops01", "~/rke2-snapshots")
    assert (findings == ()) is passes


def test_nothing_is_left_in_tmp():
    assert check_no_snapshot_in_tmp((), NODE) == ()
    (finding,) = check_no_snapshot_in_tmp(("/tmp/a", "/tmp/b"), NODE)
    assert "`/tmp/a, /tmp/b`" in finding


def test_snapshot_also_saved_to_s3_counts_once():
    reply = Reply(stderr='level=info msg="Snapshot pre-rke-cp01-1788059400 saved."\n' * 2)
    output = build_result(HostCommand("rke-cp01", "save", 1), reply)
    assert parse_save_output(output, "rke-cp01", "pre").names == ("pre-rke-cp01-1788059400",)


@pytest.mark.parametrize("directory", ["${name}", "a b", "a;b"])
def test_a_path_that_the_reset_would_not_get_unchanged_is_refused(directory, monkeypatch):
    queries = Mock()
    location = f"file:///var/lib/rancher/rke2/{directory}/{NAME}"
    queries.return_value.on_node.refresh.return_value = [row(location=location)]
    monkeypatch.setattr(restore_snapshot, "Snapshots", queries)
    marker = Marker("m", "u", datetime.fromtimestamp(SNAPSHOT.timestamp, UTC), "r")
    with pytest.raises(InconclusiveError, match="a character that a shell interprets"):
        restore_snapshot._find_snapshot_path(Mock(), SNAPSHOT, marker)
