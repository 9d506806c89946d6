"""Tests of the output of saving a snapshot, and of the snapshot file's content."""

import hashlib
import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.lab.components.restore.snapshots import (
    SnapshotError,
    build_snapshot,
    load_snapshot,
)
from rke2_acceptance.lab.faults.catalog import FAULTS
from selftests.lab.live_faults import live_fault_test
from selftests.lab.live_world import DB
from selftests.lab.world import world_at

CP = "rke-cp01"
SAVE = "sudo -n /usr/local/bin/rke2 etcd-snapshot save --name pre-addons-fase6"


@live_fault_test()
async def test_a_save_logs_to_stderr_and_warns_once_per_value(lab):
    result = await lab.run(CP, SAVE)
    lines = result.err.splitlines()
    assert (result.rc, result.out) == (0, "")
    assert 'level=info msg="Snapshot pre-addons-fase6-rke-cp01-' in lines[-1]
    assert sum("Unknown flag --tls-san" in line for line in lines) == 4
    assert lines[0].endswith('found in config.yaml, skipping\\\\n"')
    listed = json.loads(
        await lab.run_checked(CP, "sudo -n /usr/local/bin/rke2 etcd-snapshot ls -o json")
    )
    (item,) = listed["items"]
    assert item["spec"]["snapshotName"] in lines[-1]
    path = item["spec"]["location"].removeprefix("file://")
    size = int(await lab.run_checked(CP, f"sudo -n stat -c %s {path}"))
    assert (str(size), size % 512) == (item["status"]["size"], 32)
    trailer = await lab.run_checked(CP, f"sudo -n sh -c 'tail -c 32 {path} | od -An -tx1'")
    body = await lab.run_checked(CP, f"sudo -n sh -c 'head -c {size - 32} {path} | sha256sum'")
    assert trailer.replace(" ", "").replace("\n", "") == body.split()[0]


@pytest.mark.parametrize(
    ("how", "rc", "message", "files"),
    [
        ("silent", 0, "", 0),
        ("no-line", 0, "", 1),
        ("empty", 0, "saved.", 1),
        ("learner", 0, "not supported for learner", 0),
        ("in-progress", 1, "etcd-snapshot error ID", 0),
        ("timeout", 1, "context deadline exceeded", 1),
    ],
)
@live_fault_test("snapshot-save")
async def test_a_save_that_goes_wrong(lab, how, rc, message, files):
    result = await lab.run(CP, SAVE)
    rest = [line for line in result.err.splitlines() if "Unknown flag" not in line]
    assert result.rc == rc
    assert bool(rest) == bool(message)
    assert message in "".join(rest)
    assert len(lab.world.hosts[CP].files.list_directory(f"{DB}/snapshots")) == files


@live_fault_test()
async def test_a_full_disk_and_a_slash_fail_silently(lab):
    FAULTS["disk-full"].apply(lab.world, {"host": CP, "bytes": 100})
    for line in (SAVE, "sudo -n rke2 etcd-snapshot save --name a/b"):
        result = await lab.run(CP, line)
        assert result.rc == 0
        assert "saved" not in result.err


@live_fault_test()
async def test_commands_fail_without_a_supervisor(lab):
    await lab.run_checked(CP, "sudo -n systemctl stop rke2-server")
    for arguments in ("etcd-snapshot ls", "secrets-encrypt status"):
        result = await lab.run(CP, f"sudo -n rke2 {arguments}")
        assert result.rc == 1
        assert "127.0.0.1:9345: connect: connection refused" in result.err


def test_a_snapshot_contains_the_objects_at_the_time_of_saving():
    world = world_at("c")
    content = build_snapshot(world, world.etcd[0])
    world.objects.delete("Namespace", "", "default")
    store = load_snapshot("/x", content)
    assert store.get("Namespace", "", "default") is not None
    assert store.get("Node", "", CP) is not None


@pytest.mark.thorough
@given(st.integers(0, 651_263), st.integers(1, 255))
def test_one_wrong_byte_is_found(offset, mask):
    content = bytearray(VALID_SNAPSHOT)
    content[offset] ^= mask
    with pytest.raises(SnapshotError, match=r"expected sha256 \["):
        load_snapshot("/x", bytes(content))


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (b"", "seek /x: invalid argument"),
        (b"not a snapshot", "seek /x: invalid argument"),
        (b"\0" * 4096, "snapshot missing hash but --skip-hash-check=false"),
        (b"\0" * 4128, "expected sha256 [0 0"),
    ],
)
def test_invalid_files_are_rejected_with_etcds_messages(content, message):
    with pytest.raises(SnapshotError) as caught:
        load_snapshot("/x", content)
    assert str(caught.value).startswith(message)


VALID_SNAPSHOT = build_snapshot(_world := world_at("c"), _world.etcd[0])
assert hashlib.sha256(VALID_SNAPSHOT[:-32]).digest() == VALID_SNAPSHOT[-32:]


@live_fault_test()
async def test_a_saved_snapshot_has_an_object_until_it_is_deleted(lab):
    await lab.run_checked(CP, SAVE)
    (name,) = lab.world.hosts[CP].files.list_directory(f"{DB}/snapshots")
    (item,) = lab.world.objects.select("ETCDSnapshotFile")
    assert item["spec"]["location"] == f"file://{DB}/snapshots/{name}"
    await lab.run_checked(CP, f"sudo -n /usr/local/bin/rke2 etcd-snapshot delete {name}")
    assert not lab.world.objects.select("ETCDSnapshotFile")
