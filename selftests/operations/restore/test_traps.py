"""One test for each known way in which a restore of RKE2 goes wrong."""

import zipfile

import pytest

from rke2_acceptance.lab.components.nodes import layers
from rke2_acceptance.lab.components.rolls.installer import install_rke2
from rke2_acceptance.lab.model.injected_faults import ClusterResetOutcome
from selftests.operations.restore.harness import (
    AGENT,
    CONFIG,
    FIRST,
    SECOND,
    SERVER_DIR,
    THIRD,
    WITHOUT_API,
)

pytestmark = pytest.mark.thorough
NORMAL_START = {"accepted": {"normal-start": "the lead's choice"}, "authorized_by": "Lead"}


def test_a_reset_that_lost_the_database_gets_no_normal_start(lab):
    """Trap 1: RKE2 moves the database before it reads the file, and then starts empty."""
    lab.world.faults.reset_outcome = ClusterResetOutcome.FILE_EMPTY
    attempt_id = lab.begin()
    stop = lab.advance()
    assert "the snapshot is empty" in stop.failures["action"]
    assert "not offered" in stop.text
    assert "erases everything since before phase B" in stop.text
    for server in (FIRST, SECOND, THIRD):
        assert f"{server}: {SERVER_DIR}/db/etcd-before-{attempt_id}" in stop.text
    assert not lab.step("next", **NORMAL_START).commands
    assert lab.run_shell(FIRST, "systemctl start rke2-server")[0] != 0
    assert lab.step("abandon").steps == [(FIRST, "discard-reset")]

    # Only the lead's decision leads to a second reset, which cannot be abandoned.
    assert lab.begin(accepted=WITHOUT_API) == attempt_id
    assert not lab.step("next").commands
    lab.world.faults.reset_outcome = ClusterResetOutcome.SUCCESS
    assert lab.begin(accepted=WITHOUT_API, replaced={attempt_id: "once more"}) != attempt_id
    lab.obey(lab.step("next"))
    assert "no way back" in lab.step("abandon").text
    lab.finish()


def test_the_reset_flag_is_no_proof_of_success(lab):
    """Trap 2: the flag also exists after a wrong token."""
    lab.world.faults.reset_outcome = ClusterResetOutcome.OTHER_TOKEN
    lab.begin()
    stop = lab.advance()
    assert "the token does not match" in stop.failures["action"]
    assert "reset-flag present" in stop.text
    assert not lab.step("next", **NORMAL_START).commands


def test_server_is_corrected_and_put_back(lab):
    """Trap 3: a reset refuses `server`, and a wiped server without it founds a new cluster."""
    lab.destroy_data(FIRST, SECOND)
    assert lab.before(server=SECOND).failures.keys() == {"quorum", "loss"}
    assert lab.before(server=SECOND, accepted=WITHOUT_API).accepted == ["quorum", "loss"]
    lab.finish()
    assert {member.node for member in lab.world.etcd[0].members} == {FIRST, SECOND, THIRD}
    assert lab.on(FIRST, f"ls {CONFIG}.d") == lab.on(SECOND, f"ls {CONFIG}.d") == ""
    assert lab.workspace.load().get_saved_path(THIRD).exists()


def test_no_reset_is_run_without_its_file(lab):
    """Trap 4: a wrong path resets without restoring. test_node_script.py checks the arguments."""
    attempt_id = lab.begin()
    reset = lab.advance(until="reset")
    lab.on(FIRST, f"rm {SERVER_DIR}/restore-{attempt_id}/snapshot")
    assert lab.try_command(reset.commands[0])[0] == 75
    assert lab.step("next").title == f"Copy the verified snapshot to {FIRST}."


def test_an_archive_is_unpacked_first(lab):
    """Trap 5: some releases cannot restore a .zip by its absolute path."""
    path = lab.snapshot.with_suffix(".zip")
    with zipfile.ZipFile(path, "w", zipfile.ZIP_DEFLATED) as archive:
        archive.write(lab.snapshot, "snapshot")
    attempt_id = lab.begin(snapshot=str(path))
    lab.obey(lab.advance(until="upload"))
    uploaded = lab.world.hosts[FIRST].files.read(f"{SERVER_DIR}/restore-{attempt_id}/snapshot")
    assert uploaded == lab.snapshot.read_bytes()


def test_the_snapshots_and_the_database_of_a_peer_are_kept(lab):
    """Trap 6: removing server/db also removes the snapshots."""
    lab.on(SECOND, "rke2 etcd-snapshot save --name precious")
    attempt_id = lab.begin()
    lab.obey(lab.advance(until="set-aside"))
    assert "precious" in lab.on(SECOND, f"ls {SERVER_DIR}/db/snapshots")
    assert "member" in lab.on(SECOND, f"ls {SERVER_DIR}/db/etcd-before-{attempt_id}")


def test_newer_bootstrap_files_are_set_aside(lab):
    """Trap 7: a peer exits with "newer than datastore" after a key rotation."""
    lab.on(SECOND, f"mkdir -p {SERVER_DIR}/cred")
    lab.on(SECOND, f"echo rotated > {SERVER_DIR}/cred/encryption-config.json")
    attempt_id = lab.begin()
    action = lab.advance(until="set-aside-files")
    assert action.steps == [
        (SECOND, "set-aside-files", "cred/encryption-config.json"),
        (SECOND, "start"),
    ]
    lab.obey(action)
    assert lab.on(SECOND, f"cat {SERVER_DIR}/restore-{attempt_id}/cred_*") == "rotated\n"
    assert lab.step("next").title == f"Lift the guard and start {THIRD}."


def test_the_reset_sees_no_tombstone(lab):
    """Trap 8: a tombstone is an error without `server`."""
    lab.on(FIRST, f"touch {SERVER_DIR}/db/etcd/tombstone")
    assert "tombstone present" in lab.step("status").text
    lab.begin()
    lab.obey(lab.advance(until="reset"))
    assert lab.on(FIRST, f"ls {SERVER_DIR}/db/etcd-old-*") == ""


def test_a_rebuilt_node_loses_its_old_password(lab):
    """Trap 9: the restored Secret rejects a node that was rebuilt under its old name."""
    lab.on(AGENT, "echo rebuilt > /etc/rancher/node/password")
    lab.begin()
    action = lab.advance(until="readmit")
    assert action.steps == [(FIRST, "readmit", AGENT)]
    lab.obey(action)
    store = lab.world.get_host_store(lab.world.hosts[FIRST])
    assert not store.get("Secret", "kube-system", f"{AGENT}.node-password.rke2")
    assert store.get("Secret", "kube-system", f"{SECOND}.node-password.rke2")


def test_no_control_plane_runs_across_the_reset(lab):
    """Trap 10: the revision goes back, so whatever keeps running has a stale cache."""
    lab.begin()
    assert lab.advance(until="reset").commands
    assert all(server.processes == {"kube-proxy"} for server in lab.world.control_planes)
    assert lab.advance(until="restart").steps[-1][:2] == (AGENT, "restart")


def test_a_snapshot_above_the_quota_is_refused(lab):
    """Trap 11: it blocks the reset. Trap 8 shows that a damaged old database cannot."""
    lab.on(THIRD, f"echo 'etcd-arg: [quota-backend-bytes=4096]' >> {CONFIG}")
    assert "etcd's quota is 4,096" in lab.before().failures["space"]


def test_a_rollback_removes_newer_charts_and_holds_plans(lab):
    """Trap 12: both would upgrade the cluster again."""
    host = lab.world.hosts[FIRST]
    old_version = host.rke2.binary
    plan = {
        "apiVersion": "upgrade.cattle.io/v1",
        "kind": "Plan",
        "metadata": {"name": "servers", "namespace": "system-upgrade"},
        "spec": {"version": "v1.37.1+rke2r1", "upgrade": {"image": "rancher/rke2-upgrade"}},
    }
    lab.call(lab.world.objects.put, plan)
    lab.take_snapshot()
    install_rke2(lab.world, host, "v1.37.1+rke2r1")
    lab.call(layers.restart_at_once, lab.world, host, lab.world.now())
    host.files.add_file(f"{SERVER_DIR}/manifests/rke2-new.yaml", b"spec:\n  chartContent: x\n")
    host.files.add_file(f"{SERVER_DIR}/manifests/rke2-canal-config.yaml", b"kind: HelmChartConfig")
    lab.begin(is_rollback=True)
    hold = lab.advance(until="hold-plan")
    assert hold.commands
    assert not lab.world.hosts[SECOND].processes
    lab.finish()
    assert host.rke2.process == old_version
    assert lab.on(FIRST, f"ls {SERVER_DIR}/manifests") == "rke2-canal-config.yaml\n"
    release = {"metadata": {"labels": {"plan.upgrade.cattle.io/servers": None}}}
    lab.call(lab.world.get_host_store(host).merge, "Node", "", AGENT, release)
    assert "could upgrade the nodes again" in lab.step("after").failures["rollback"]


def test_a_cluster_that_rancher_provisioned_is_refused(lab):
    """Trap 13: only Rancher can restore it, even if the inventory does not say so."""
    lab.world.hosts[THIRD].files.add_file(f"{CONFIG}.d/50-rancher.yaml", b"{}")
    assert list(lab.before().failures) == ["rancher"]
    assert not lab.step("next").commands
