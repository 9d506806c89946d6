"""Storage that is broken behind Ready pods fails, and the noise of healthy storage does not."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.operations.health.checks.kernel_log import parse_storage_errors
from selftests.operations.health.cluster_changes import put
from selftests.operations.health.harness import fault, reply
from selftests.operations.health.node_changes import DAY, SERVER, metrics

MESSAGES = {
    "EXT4-fs error (device sdb1): ext4_lookup:1855: inode #12: deleted inode": ["sdb1"],
    "XFS (dm-3): metadata I/O error in xfs_imap_to_bp at daddr 0x80": ["dm-3"],
    "BTRFS error (device vda3 state EA): bad tree block start": ["vda3"],
    "I/O error, dev nvme0n1, sector 64 op 0x1:(WRITE) flags 0x0": ["nvme0n1"],
    "Buffer I/O error on dev rbd0, logical block 0, lost sync page write": ["rbd0"],
    "blk_update_request: I/O error, dev fd0, sector 0": [],
    "I/O error, dev sda, sector 8 op 0x3:(DISCARD) flags 0x0": [],
    "Memory cgroup out of memory: Killed process 7 (app)": [],
}


@pytest.mark.parametrize(("line", "devices"), MESSAGES.items())
def test_kernel_messages(line, devices):
    assert list(parse_storage_errors(line)) == devices


@pytest.mark.thorough
@given(st.text(), st.text())
def test_no_other_line_hides_an_error(before, after):
    assert "sda" in parse_storage_errors(f"{before}\nI/O error, dev sda, sector 1\n{after}")


@pytest.mark.thorough
def test_recent_kernel_errors_fail(lab):
    result = lab.run("H41", reply(SERVER, "journalctl -k", "\n".join(MESSAGES)))
    assert result.levels == {f"H41.io-errors {SERVER}": "FAIL"}


@pytest.mark.parametrize(
    ("handle", "phase", "is_gone"),
    [("deleted", "Bound", True), ("kept", "Bound", False), ("deleted", "Released", False)],
)
def test_a_bound_claim_needs_its_longhorn_volume(lab, handle, phase, is_gone):
    spec = {
        "csi": {"driver": "driver.longhorn.io", "volumeHandle": handle},
        "claimRef": {"namespace": "shop", "name": "data"},
    }
    metadata = {"creationTimestamp": "now-9d"}
    volume = put("PersistentVolume", "data", metadata, spec=spec, status={"phase": phase})
    result = lab.run("H20", fault("longhorn-degraded", robustness="healthy", name="kept"), volume)
    assert result.levels == ({"H20.volume-gone shop/data": "FAIL"} if is_gone else {})


@pytest.mark.parametrize(("deleted", "levels"), [("now-1m", []), ("now-15d", ["FAIL"])])
def test_a_claim_must_not_stay_terminating(lab, deleted, levels):
    metadata = {"deletionTimestamp": deleted, "finalizers": ["example.com/hold"]}
    claim = put("PersistentVolumeClaim", "shop/data", metadata, status={"phase": "Bound"})
    assert list(lab.run("H20", claim).levels.values()) == levels


@pytest.mark.thorough
@pytest.mark.parametrize(("requests", "codes"), [(2_000_000, set()), (2000, {"H9.slow-requests"})])
def test_slow_requests_are_judged_as_a_share(lab, requests, codes):
    lab.run("H9", metrics(), ago=DAY)
    later = metrics(f"etcd_server_slow_apply_total 77\netcd_mvcc_range_total {requests}\n")
    assert lab.run("H9", later).codes == codes
