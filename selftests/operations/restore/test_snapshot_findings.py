"""Each finding about the snapshot, from a small snapshot and plain values in place of hosts."""

import hashlib
import os
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace

import pytest

from rke2_acceptance.cluster.queries.findings import Level
from rke2_acceptance.common.findings.verdicts import CheckFailedError
from rke2_acceptance.components.backup.bootstrap import SERVER_CA_PATH
from rke2_acceptance.components.etcd.snapshot_files import StoredFile
from rke2_acceptance.operations.restore import snapshot
from rke2_acceptance.operations.restore.attempt import Attempt
from rke2_acceptance.operations.restore.context import RestoreRequest
from rke2_acceptance.operations.restore.state import NodeState, Observation
from selftests.components.backup import builder
from selftests.operations.health.harness import load_example

CONTENT = builder.build_snapshot()
ON_SERVER = "/var/lib/rancher/rke2/server/db/snapshots/snapshot.db"


class FakeContext:
    """A context with one server, which also answers the queries about that server's files."""

    def __init__(self, directory):
        self.cluster = load_example("single-server")
        self.now = datetime.now(UTC)
        self.request = RestoreRequest("before", token_file=directory / "token")
        self.attempt = Attempt()
        self.facts = {}
        self.rows = []
        self.remote = {}
        self.run = SimpleNamespace(
            download_directory=directory,
            roll_digest="",
            settled={},
            progress=lambda *_: None,
            formatter=SimpleNamespace(format_download="copy {} {} {}".format),
            read_log=lambda: SimpleNamespace(current=SimpleNamespace(identity=""), lines=[]),
        )
        self.set_server()

    def set_server(self, **fields):
        state = NodeState(self.cluster.nodes[0], **fields)
        self.observation = Observation(self.now, {state.name: state})

    @property
    def contents(self):
        return self.run.verification.contents

    def show(self, _label, lines):
        self.rows += lines

    def query(self, _observer):
        return self

    def on_admin_host(self):
        return {}

    def on_nodes(self, _states):
        return {}

    def on_server(self, _node):
        return dict.fromkeys(self.remote, StoredFile(1, self.now))

    def file_details(self, host, path):
        if path not in self.remote:
            return None
        digest = hashlib.sha256(self.remote[path]).hexdigest()
        return SimpleNamespace(host=host, path=path, sha256=digest)

    def verify(self, name="snapshot.db"):
        self.request = replace(self.request, snapshot=name)
        return "\n".join(snapshot.check_snapshot_restorable(self))


@pytest.fixture
def ctx(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("snapshot.db").write_bytes(CONTENT)
    Path("token").write_text(builder.PASSWORD)
    context = FakeContext(tmp_path)
    assert not context.verify()
    return context


@pytest.mark.parametrize("name", ["nas/tuesday/snapshot.db", "/nas/snapshot.db", "typo", "/", ".."])
def test_a_wrong_path_selects_no_other_file_and_lists_the_snapshots(ctx, name):
    ctx.remote[ON_SERVER] = CONTENT
    assert "is neither a file" in ctx.verify(name)
    assert "  snapshot.db  on " in ctx.rows[-1]


def test_a_local_file_stands_for_a_servers_only_with_the_same_digest(ctx):
    ctx.remote[ON_SERVER] = CONTENT
    assert not ctx.verify(ON_SERVER)

    ctx.remote[ON_SERVER] = builder.build_snapshot(("/newer", b""))
    assert "must have a copy on this workstation" in ctx.verify(ON_SERVER)
    assert ctx.rows[-1].endswith("/snapshot-2.db")
    Path("snapshot-2.db").write_bytes(ctx.remote[ON_SERVER])
    assert not ctx.verify(ON_SERVER)
    assert ctx.attempt.snapshot_file.endswith("/snapshot-2.db")


def test_the_list_of_snapshots_is_bounded(ctx):
    ctx.remote = {f"{ON_SERVER}{number}": b"" for number in range(50)}
    ctx.verify("typo")
    assert ctx.rows[-1].startswith("and 40 more")


def test_a_damaged_file_is_refused(ctx):
    Path("snapshot.db").write_bytes(CONTENT[:-100])
    assert "truncated" in ctx.verify()


def test_a_wrong_token_is_refused(ctx):
    Path("token").write_text("another-token-altogether")
    assert "does not open" in ctx.verify()


def test_a_rollback_needs_the_file_that_the_roll_has_verified(ctx, monkeypatch):
    monkeypatch.setattr(snapshot, "find_latest_upgrade", lambda _: None)
    with pytest.raises(CheckFailedError, match="no upgrade with a verified snapshot"):
        ctx.verify("")
    ctx.run.roll_digest = "0" * 64
    assert "not the file that the roll has verified" in ctx.verify()


def test_the_present_state_needs_a_directory(ctx):
    assert not list(snapshot.check_workstation_keeps_copies(ctx))
    ctx.attempt.save_directory = "missing"
    assert "cannot be saved" in "".join(snapshot.check_workstation_keeps_copies(ctx))


def test_the_workstation_must_not_be_a_server(ctx, monkeypatch):
    ctx.set_server(machine=f"0123 {os.uname().nodename}")
    with monkeypatch.context() as patch:
        patch.setattr(Path, "read_text", lambda *_: "0123\n")
        findings = "".join(snapshot.check_workstation_keeps_copies(ctx))
    assert "the only verified copy is on the server" in findings


def test_a_servers_file_of_the_same_name_must_match(ctx):
    ctx.remote[ON_SERVER] = CONTENT
    assert not list(snapshot.check_copies_match(ctx))
    ctx.remote[ON_SERVER] = b"other"
    assert "differs from the verified copy" in "".join(snapshot.check_copies_match(ctx))


@pytest.mark.parametrize(
    ("server", "text"),
    [
        ({"uid": "other"}, "another UID"),
        ({"bootstrap_digests": {SERVER_CA_PATH: "0"}}, "another CA"),
    ],
)
def test_another_clusters_snapshot_is_refused(ctx, server, text):
    ctx.set_server(**server)
    assert "belongs to another cluster" in "".join(snapshot.check_snapshot_of_this_cluster(ctx))
    assert text in "".join(snapshot.check_servers_of_this_cluster(ctx))


def test_an_identity_that_nothing_shows_is_unknown(ctx):
    assert "neither a server nor the log" in "".join(snapshot.check_servers_of_this_cluster(ctx))
    ctx.set_server(uid=builder.UID)
    assert not list(snapshot.check_servers_of_this_cluster(ctx))
    ctx.attempt.uid = ""
    assert "has no identity" in "".join(snapshot.check_snapshot_of_this_cluster(ctx))


def test_without_the_api_the_loss_is_unknown(ctx):
    assert [finding.level for finding in snapshot.check_losses_known(ctx)] == [Level.UNKNOWN]
    assert f"The pods on {ctx.cluster.nodes[0].name} cannot be listed" in "".join(ctx.rows)


def test_encrypted_pods_are_not_taken_for_missing_ones(ctx):
    pod = ("/registry/pods/shop/web", builder.stored_objects.encrypt_secret(builder.SECRET))
    Path("snapshot.db").write_bytes(builder.build_snapshot(pod))
    ctx.verify()
    list(snapshot.check_losses_known(ctx))
    assert "the snapshot's are unreadable" in "".join(ctx.rows)
