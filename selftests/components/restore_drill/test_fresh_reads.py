"""The restore asks again before each decision, even if an earlier answer is still cached."""

from unittest.mock import Mock

import pytest

from rke2_acceptance.cluster.queries.host.machine import (
    SERVER_DB_DIR,
    EtcdRemnants,
    MachineIdentity,
)
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.components.restore_drill.seal import ServerSeal
from rke2_acceptance.components.restore_drill.snapshot import Markers
from selftests.components.drill_world import node
from selftests.components.restore_drill.fake_servers import BASTION, CP01, CP02, CP03, RUN
from selftests.components.restore_drill.test_drill_refusals import (
    ALL_CHANGES,
    CORRUPT,
    WITHOUT_KEEPALIVED,
    run_drill,
)
from selftests.components.restore_drill.test_restore import services
from selftests.components.restore_drill.test_snapshot import row
from selftests.components.restore_drill.test_snapshot_refusals import READABLE_COPY, take_snapshot


@pytest.mark.parametrize(
    ("query", "answer", "message"),
    [
        ("machine", MachineIdentity("2" * 32, CP02), "before the drill it was"),
        ("services", services(ActiveState="activating"), "rke2-server is activating"),
        ("remnants", EtcdRemnants(SERVER_DB_DIR, ("etcd",)), "an etcd process is still running"),
    ],
)
def test_a_peer_is_queried_again_before_its_database_is_moved(servers, query, answer, message):
    servers.context.clear_cache = Mock()
    servers.override(query, answer, on=CP02, after=f"killall {CP03}")
    with pytest.raises(CheckFailedError, match=message):
        run_drill(servers)
    assert f"seal {CP02}" not in servers.changes


def test_the_initial_state_of_the_units_is_read_again_after_the_preflight(servers):
    servers.override("services", WITHOUT_KEEPALIVED, on=CP02, times=1)
    run_drill(servers)
    assert servers.changes == ALL_CHANGES


@pytest.mark.parametrize(
    ("query", "answer", "message"),
    [
        ("listed", [row(size=0)], "has 0 bytes"),
        ("file", CORRUPT, "is corrupt"),
        ("free bytes", 1, BASTION),
        ("permissions", READABLE_COPY, "0644"),
    ],
)
def test_a_snapshot_is_not_judged_by_earlier_answers(servers, query, answer, message):
    servers.context.clear_cache = Mock()
    take_snapshot(servers)
    servers.override(query, answer)
    with pytest.raises(CheckFailedError, match=message):
        take_snapshot(servers)


def test_a_new_marker_is_not_read_back_from_the_cache(servers):
    Markers(servers.context.cluster, servers).marker(node(CP01), RUN, 1)
    servers.override("marker", None, on=1)
    with pytest.raises(InconclusiveError, match="cannot be read back"):
        take_snapshot(servers)


@pytest.mark.parametrize(
    ("action", "command"),
    [
        (ServerSeal.list_state_files, "marks"),
        (ServerSeal.install_script, "install"),
        (ServerSeal.start_on_old_database, "free"),
    ],
)
def test_the_commands_of_the_seal_bypass_the_cache(servers, action, command):
    servers.send = Mock(side_effect=AssertionError("the reply may come from the cache"))
    action(ServerSeal(servers.context), node(CP02))
    assert f"{command} {CP02}" in servers.commands


def test_starting_a_server_on_its_old_database_discards_the_cached_answers(servers):
    servers.context.units.services(node(CP02))
    ServerSeal(servers.context).start_on_old_database(node(CP02))
    assert servers.cache == {}
