"""P2 and P3: what is a saved, sound, private and distant snapshot, and what is not."""

from dataclasses import replace
from datetime import UTC, datetime
from ipaddress import IPv4Address

import pytest

from rke2_acceptance.components.restore.snapshot.files import (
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
from rke2_acceptance.components.restore.snapshot.markers import Marker
from rke2_acceptance.components.restore.snapshot.snapshots import (
    ListedSnapshot,
    SaveResult,
    SnapshotName,
    check_snapshot_listed,
    check_snapshot_saved,
    check_taken_after_marker,
    parse_save_output,
)
from rke2_acceptance.components.restore.snapshot.take import get_bastion_snapshot_dir
from rke2_acceptance.inventory.cluster import Vm
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.host.files import FileStat
from rke2_acceptance.queries.requests import HostCommand
from selftests.components.world import Reply, answer, wetopi

BASE, NODE = "pre-addons-fase6", "rke-cp01"
NAME = f"{BASE}-{NODE}-1796044509"
PATH = f"/var/lib/rancher/rke2/server/db/snapshots/{NAME}"
SNAPSHOT = SnapshotName(NAME, BASE, NODE, 1796044509, compressed=False)
HASH = "a" * 64


def only_if_it_says(found, says):
    assert bool(found) is bool(says)
    assert says in "".join(found)


@pytest.mark.parametrize("folder", ["~/rke2-snapshots", "/srv/backup/rke2", "~/a.b/c-d_e"])
def test_the_inventory_says_where_the_copy_is_kept(folder):
    assert get_bastion_snapshot_dir(wetopi()) == "~/rke2-snapshots"
    assert get_bastion_snapshot_dir(replace(wetopi(), operations={"snapshots": folder})) == folder
    assert get_bastion_snapshot_dir(replace(wetopi(), operations={})) == "~/rke2-snapshots"


@pytest.mark.parametrize("folder", ["", "snapshots", "~", "/", "/a b", "~/x;rm -rf ~", "/a/$HOME"])
def test_a_folder_that_is_no_plain_path_is_undecided(folder):
    with pytest.raises(InconclusiveError, match=r"operations\.snapshots is "):
        get_bastion_snapshot_dir(replace(wetopi(), operations={"snapshots": folder}))


@pytest.mark.parametrize(
    ("rc", "names", "said", "says"),
    [
        (0, (NAME,), "", ""),
        (0, (), "", "it saved nothing"),
        (0, (NAME, NAME), "", "must be one"),
        (0, ("on-demand-rke-cp01-1",), "", "must be one"),
        (0, (f"{NAME}.zip",), "", "is compressed"),
        (1, (), "Error: see server log for details: etcd-snapshot error ID 1", "error ID 1"),
        (1, (), "Error: failed to get CA certs: connection refused", "rc 1"),
        (3, (), "No help topic for 'save'", "rc 3"),
        (1, (NAME,), "", "rc 1"),
    ],
)
def test_a_save(rc, names, said, says):
    only_if_it_says(check_snapshot_saved(SaveResult(NODE, BASE, rc, names, said)), says)


@pytest.mark.parametrize(
    "said",
    [
        "Error: Post: context deadline exceeded (Client.Timeout exceeded while awaiting headers)",
        "Error: open /var/lib/rancher/rke2/server/token: permission denied",
        "Error: see server log for details: not authorized",
    ],
)
def test_a_save_of_which_nobody_knows(said):
    with pytest.raises(InconclusiveError, match="is not known"):
        check_snapshot_saved(SaveResult(NODE, BASE, 1, (), said))


def row(**changes):
    values = {"name": NAME, "node": NODE, "location": f"file://{PATH}", "size": 544, "ready": True}
    return ListedSnapshot(**(values | changes))


@pytest.mark.parametrize(
    ("rows", "says"),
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
        ([row(location=f"file:///tmp/{NAME}")], "must be a plain path below"),
        ([row(location=f"file:///var/lib/rancher/rke2/../{NAME}")], "must be a plain path"),
        ([row(location="file://relative")], "must be a plain path"),
    ],
)
def test_a_list(rows, says):
    only_if_it_says(check_snapshot_listed(rows, SNAPSHOT), says)


@pytest.mark.parametrize(("seconds", "good"), [(0, True), (5, True), (-1, False)])
def test_the_snapshot_holds_the_marker_only_if_it_is_not_older(seconds, good):
    created = datetime.fromtimestamp(SNAPSHOT.timestamp - seconds, UTC)
    assert (check_taken_after_marker(SNAPSHOT, Marker("m", "u", created, "r")) == ()) is good


def file(host=NODE, path=PATH, **changes):
    whole = SnapshotFile(host, path, "regular file", 651296, 1, "b" * 64, HASH, HASH)
    return replace(whole, **changes)


@pytest.mark.parametrize(
    ("seen", "says"),
    [
        (file(), ""),
        (None, "is not there"),
        (file(kind="regular empty file", size=0, trailer=""), "is a `regular empty file`"),
        (file(kind="symbolic link"), "is a `symbolic link`"),
        (file(kind="directory"), "is a `directory`"),
        (file(size=651264), "not whole pages of 512 and 32 more"),
        (file(size=31), "not whole pages"),
        (file(trailer="c" * 64), "it is damaged"),
        (file(trailer="", body_sha256=""), "it is damaged"),
        (file(path=f"{PATH}.zip"), "is compressed"),
    ],
)
def test_a_sound_file(seen, says):
    only_if_it_says(check_snapshot_intact(seen, NODE, PATH), says)


@pytest.mark.parametrize(
    ("copy", "good"),
    [
        (file("ops01"), True),
        (file("ops01", sha256="d" * 64), False),
        (file("ops01", size=544), False),
    ],
)
def test_both_digests_are_equal(copy, good):
    found = check_copy_matches(file(), copy)
    assert (found == ()) is good
    assert good or "rke-cp01" in found[0]


def test_two_files_without_a_digest_are_not_equal():
    assert check_copy_matches(file(sha256=""), file(sha256=""))


def facts(mode, kind, user="ubuntu"):
    return FileStat(mode, user, user, kind)


FOLDER, COPY = facts(0o700, "directory"), facts(0o600, "regular file")


@pytest.mark.parametrize(
    ("folder", "copy", "says"),
    [
        (FOLDER, COPY, ""),
        (facts(0o755, "directory"), COPY, "its folder is ubuntu:ubuntu 0755"),
        (FOLDER, facts(0o644, "regular file"), "it is ubuntu:ubuntu 0644"),
        (FOLDER, facts(0o600, "regular file", "root"), "belongs to `root`"),
        (FOLDER, facts(0o600, "symbolic link"), "symbolic link"),
        (None, COPY, "is not there"),
        (FOLDER, None, "is not there"),
    ],
)
def test_a_copy_is_private(folder, copy, says):
    only_if_it_says(
        check_copy_is_private(CopyPermissions("ops01", "~/rke2-snapshots/x", folder, copy)), says
    )


def test_the_bastion_of_this_cluster_is_outside():
    assert check_bastion_is_not_server(wetopi()) == ()


def test_a_control_plane_takes_no_copy():
    cluster = wetopi()
    lan = replace(cluster.bastion, lan_address=IPv4Address("10.72.0.22"))
    assert (
        "rke-cp02, a control plane" in check_bastion_is_not_server(replace(cluster, bastion=lan))[0]
    )
    named = replace(cluster.bastion, name="rke-cp03")
    assert check_bastion_is_not_server(replace(cluster, bastion=named))


def test_the_same_proxmox_node_is_a_remark():
    cluster = wetopi()
    first = cluster.first_control_plane.vm
    assert first is not None
    bastion = replace(cluster.bastion, vm=Vm(first.proxmox_node, 1))
    finding = get_colocation_warning(replace(cluster, bastion=bastion))
    assert not check_bastion_is_not_server(replace(cluster, bastion=bastion))
    assert f"runs on {first.proxmox_node}, like rke-cp01" in finding


def test_an_unknown_proxmox_node_is_a_remark():
    cluster = wetopi()
    assert "`proxmox_node`" in get_colocation_warning(
        replace(cluster, bastion=replace(cluster.bastion, vm=None))
    )


@pytest.mark.parametrize(("free", "good"), [(100, True), (99, False)])
def test_room(free, good):
    found = check_enough_space(free, 100, "ops01", "~/rke2-snapshots")
    assert (found == ()) is good


def test_nothing_is_left_in_tmp():
    assert check_no_snapshot_in_tmp((), NODE) == ()
    (finding,) = check_no_snapshot_in_tmp(("/tmp/a", "/tmp/b"), NODE)
    assert "`/tmp/a, /tmp/b`" in finding


def test_a_snapshot_that_went_to_s3_too_is_one():
    said = Reply(stderr='level=info msg="Snapshot pre-rke-cp01-1788059400 saved."\n' * 2)
    output = answer(HostCommand("rke-cp01", "save", 1), said)
    assert parse_save_output(output, "rke-cp01", "pre").names == ("pre-rke-cp01-1788059400",)
