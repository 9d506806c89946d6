"""P3 opens the snapshot, because its hash says nothing about the database or the token."""

import hashlib

import pytest

from rke2_acceptance.common.findings.verdicts import CheckFailedError
from rke2_acceptance.components.restore_drill.snapshot import verify_snapshot_contents
from rke2_acceptance.lab.components.restore.snapshots import build_snapshot
from selftests.components.world import Reply, build_result
from selftests.lab.test_any_cluster import build_example


def verify(servers, content, token):
    def download(request, on_data):
        on_data(content)
        return build_result(request, Reply())

    servers.download = download
    servers.context.cluster.controller["node_token"] = token
    verify_snapshot_contents(servers.context, servers.snapshot)


def test_the_database_must_be_intact_and_the_token_must_open_it(servers, tmp_path):
    world = build_example("single-server")
    content = build_snapshot(world, world.get_etcd_cluster(world.control_planes[0]))
    (tmp_path / "right").write_text(world.seed.join_secret)
    (tmp_path / "wrong").write_text("another-token")
    verify(servers, content, tmp_path / "right")
    with pytest.raises(CheckFailedError, match="token does not open"):
        verify(servers, content, tmp_path / "wrong")
    body = content[:8192].ljust(len(content) - 32, b"\0")
    with pytest.raises(CheckFailedError, match="database"):
        verify(servers, body + hashlib.sha256(body).digest(), tmp_path / "right")
