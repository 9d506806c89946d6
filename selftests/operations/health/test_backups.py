"""Health's cheap checks of a backup, and the comparison of a snapshot with a running cluster."""

import subprocess
from datetime import UTC, datetime

import pytest

from rke2_acceptance.cluster.queries.context import Context
from rke2_acceptance.cluster.queries.requests import CommandResult
from rke2_acceptance.components.backup import losses
from rke2_acceptance.components.backup.saved_token import parse_saved_token, read_saved_token
from rke2_acceptance.components.backup.verify import ignore_progress
from rke2_acceptance.components.etcd.snapshot_files import SnapshotFiles
from rke2_acceptance.operations.backup.check import BackupRequest, require_restorable_backup
from rke2_acceptance.records.applylog.backup import get_snapshot_summary
from selftests.components.backup.builder import PASSWORD, build_snapshot, compress
from selftests.operations.health.harness import delete, load_example, merge, reply

SERVER = "rke-cp02"
DIRECTORY = "/var/lib/rancher/rke2/server/db/snapshots"
GOOD = build_snapshot()
ARCHIVE = compress(GOOD)
NO_HASHES = [
    merge(
        "ETCDSnapshotFile",
        {"metadata": {"annotations": {"etcd.rke2.cattle.io/snapshot-token-hash": ""}}},
        labels={"etcd.rke2.cattle.io/snapshot-storage-node": f"rke-cp0{number}"},
    )
    for number in "123"
]


def add_file(name, content):
    return lambda world: world.hosts[SERVER].files.add_file(f"{DIRECTORY}/{name}", content)


def verify_backup(lab, *changes, file=None):
    """Run the check of `backup verify` on the newest snapshot, or on a file from the builder."""

    def test(ctx):
        saved = read_saved_token(ctx.cluster.controller["node_token"])
        request = BackupRequest(
            file, parse_saved_token(PASSWORD) if file else saved, ignore_progress
        )
        context = Context(ctx.cluster, ctx.client, ctx.check, ctx.now, ctx.facts)
        require_restorable_backup(context, request)

    return lab._run({"backup": test}, changes)["backup"]


@pytest.mark.thorough
@pytest.mark.parametrize("changes", [[], NO_HASHES], ids=["recorded hash", "the servers' token"])
def test_health_compares_the_saved_token(lab, tmp_path, changes):
    assert not lab.run("H6", *changes).findings
    (tmp_path / "token").write_text(PASSWORD)
    result = lab.run("H6", *changes, controller={"node_token": tmp_path / "token"})
    assert (result.verdict, result.codes) == ("FAIL", {"H6.unrestorable"})
    assert "cannot restore" in result.text


@pytest.mark.parametrize(
    ("name", "reason"),
    [("missing", "No such file"), ("directory", "is a directory"), ("vault", "is encrypted")],
)
def test_a_saved_token_that_cannot_be_read_is_a_warning(lab, tmp_path, name, reason):
    (tmp_path / "directory").mkdir()
    (tmp_path / "vault").write_text("$ANSIBLE_VAULT;1.1;AES256\n")
    result = lab.run("H6", controller={"node_token": tmp_path / name})
    (finding,) = result.findings
    assert (result.verdict, finding.code, finding.level) == ("PASS", "H6.saved-token", "WARN")
    assert reason in finding


def test_a_saved_file_that_is_no_token_fails(lab, tmp_path):
    (tmp_path / "token").write_bytes(b"\x80\x81")
    result = lab.run("H6", controller={"node_token": tmp_path / "token"})
    assert (result.verdict, result.codes) == ("FAIL", {"H6.unrestorable"})


@pytest.mark.thorough
def test_health_looks_inside_an_archive(lab):
    listed = merge(
        "ETCDSnapshotFile",
        {"spec": {"location": f"file://{DIRECTORY}/new.zip"}},
        labels={"etcd.rke2.cattle.io/snapshot-storage-node": SERVER},
    )
    assert lab.run("H5", listed, add_file("new.zip", compress(GOOD[1:]))).codes == {"H5.corrupt"}
    assert not lab.run("H5", listed, add_file("new.zip", ARCHIVE)).findings


@pytest.mark.parametrize(
    "content",
    [ARCHIVE, compress(GOOD[1:]), ARCHIVE[:500] + bytes(9) + ARCHIVE[509:], compress(GOOD, GOOD)],
    ids=["intact", "wrong trailer", "damaged", "two members"],
)
def test_real_gzip_verifies_an_archive(tmp_path, content):
    class LocalClient:
        def send(self, requests):
            (request,) = requests
            command = request.command.removeprefix("sudo -n ")
            done = subprocess.run(command, shell=True, capture_output=True, check=False)
            output = (done.returncode, done.stdout, done.stderr)
            return {request: CommandResult(request, *output, datetime.now(UTC), 0)}

    path = tmp_path / "it's a.zip"
    path.write_bytes(content)
    files = SnapshotFiles(load_example("single-server"), LocalClient())
    assert files.is_archive_intact("server", str(path)) is (content == ARCHIVE)


@pytest.mark.thorough
def test_losses_are_read_page_by_page(lab, monkeypatch):
    monkeypatch.setattr(losses, "_KEYS_PER_PAGE", 90)
    result = verify_backup(
        lab,
        merge("Namespace", {}, name="blog"),
        delete("Secret", namespace="kube-system", name="rke2-serving"),
        add_file("unfinished-9999999999.part", b""),
    )
    changes = get_snapshot_summary(result.facts).losses
    assert result.verdict == "PASS"
    assert "Namespaces created since the snapshot: blog." in changes.description
    assert "A restore would bring back secrets (1)." in changes.description


def test_an_older_snapshot_does_not_hide_a_broken_newest_one(lab):
    result = verify_backup(lab, add_file("newest-9999999999", b"no snapshot" * 10**5))
    assert (result.verdict, result.codes) == ("FAIL", {"backup.file"})


def test_a_failed_download_does_not_blame_the_snapshot(lab):
    result = verify_backup(lab, reply("rke-cp01", "cat .*/db/snapshots/", "CANARY", rc=1))
    assert (result.verdict, result.codes) == ("UNKNOWN", {"backup.file"})
    assert "CANARY" not in result.text


@pytest.mark.thorough
def test_without_the_api_the_ca_identifies_the_cluster(lab, tmp_path):
    api_down = [reply(f"rke-cp0{number}", "kubectl", rc=1) for number in "123"]
    result = verify_backup(lab, *api_down)
    assert (result.verdict, result.codes) == ("UNKNOWN", {"backup.losses"})
    (tmp_path / "foreign").write_bytes(GOOD)
    result = verify_backup(lab, *api_down, file=tmp_path / "foreign")
    assert (result.verdict, result.codes) == ("FAIL", {"backup.identity"})
