"""The queries that keep a repair from deleting RKE2's data or from disturbing a restore."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from rke2_acceptance.cluster.inventory.access import Login, Rke2Paths
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes import killall
from rke2_acceptance.components.nodes.restore_guard import RestoreGuards
from rke2_acceptance.components.nodes.startup import RESTORE_GUARD_FILE, Startup
from selftests.components.nodes.fake_queries import (
    NO_ANSWER,
    assert_findings,
    build_result,
    fake_query,
    parse_startup,
    run,
)
from selftests.components.nodes.stock_hosts import CLUSTER, SERVER

PATHS = Rke2Paths(prefix="/opt/rke2", data_dir="/data")


def build_sources(drop_in):
    service = SimpleNamespace(drop_ins=[f"/etc/systemd/system/rke2-server.service.d/{drop_in}"])
    return SimpleNamespace(service=service), []


@pytest.mark.parametrize(
    ("sources", "expected"),
    [
        ([build_sources("override.conf"), build_sources(RESTORE_GUARD_FILE)], True),
        ([NO_ANSWER, build_sources(RESTORE_GUARD_FILE)], True),
        ([NO_ANSWER, build_sources("override.conf")], False),
    ],
)
def test_a_restore_is_open_if_a_node_that_answers_has_the_guard(monkeypatch, sources, expected):
    by_node = dict(zip(CLUSTER.control_planes, sources, strict=False))
    monkeypatch.setattr(Startup, "sources", fake_query(by_node.get))
    assert run(RestoreGuards(CLUSTER, None).is_any_guarded.subquery(by_node)) is expected


@pytest.mark.parametrize(("stated", "expected"), [(PATHS, PATHS), (None, Rke2Paths())])
def test_the_script_is_looked_for_where_the_inventory_says(monkeypatch, stated, expected):
    monkeypatch.setattr(killall, "query_paths", fake_query(Rke2Paths()).subquery)
    node = replace(SERVER, paths=stated)
    assert run(killall.Killall(CLUSTER, None).paths.subquery(node)) == expected


def test_only_a_complete_list_of_endangered_mounts_counts(monkeypatch):
    monkeypatch.setattr(Startup, "settings", fake_query(parse_startup()))

    def list_mounts(output):
        query = killall.Killall(CLUSTER, None).endangered_mounts
        return run(query.subquery(replace(SERVER, paths=PATHS)), build_result(output))

    assert list_mounts("end\n") == ()
    assert list_mounts("/data\nend\n") == ("/data",)
    for output in ("", "/data\n"):
        with pytest.raises(InconclusiveError, match="incomplete"):
            list_mounts(output)


def test_the_script_is_refused_if_it_could_remove_a_mount():
    assert_findings(killall.check_killall_is_safe("a", []))
    assert_findings(killall.check_killall_is_safe("a", ["/data"]), "FAIL: delete RKE2's data")


@pytest.mark.parametrize(("sudo", "prefix"), [(True, "sudo "), (False, "")])
def test_the_operator_s_command_has_sudo_only_if_the_login_needs_it(sudo, prefix):
    command = killall.format_killall_command(replace(SERVER, login=Login(sudo=sudo)), PATHS)
    assert command == f"{prefix}env RKE2_DATA_DIR=/data /opt/rke2/bin/rke2-killall.sh"
