"""Each name, phrase and field that the restore looks for is enough by itself for a finding."""

import pytest

from rke2_acceptance.components.restore_drill import verification
from selftests.components.drill_world import node
from selftests.components.restore_drill.test_journal import check_entries, entry, logged
from selftests.components.restore_drill.test_occupancy import (
    BUILT_IN,
    check_contents,
    daemonset,
    namespaces,
    world,
)
from selftests.components.restore_drill.test_restore import HOST, member, membership, services
from selftests.components.texts import items
from selftests.components.world import Reply


@pytest.mark.parametrize(
    "name",
    [
        *("cilium", "canal", "calico-node", "flannel", "weave-net", "antrea-agent"),
        *("rke2-multus", "kube-router", "kube-ovn-cni", "ovn-controller"),
    ],
)
def test_each_known_cni_blocks_the_drill(name):
    (finding,) = check_contents(world(DAEMONSETS=Reply(items([daemonset(name)]))))
    assert "a CNI is installed" in finding


@pytest.mark.parametrize("name", ["cis-operator-system", "tigera-operator", "kube-flannel"])
def test_a_namespace_that_only_looks_built_in_blocks_the_drill(name):
    (finding,) = check_contents(world(NAMESPACES=Reply(namespaces(*BUILT_IN, name))))
    assert name in finding


@pytest.mark.parametrize(
    "message",
    [
        *("corrupt page", "bad checksum", "crc mismatch", "it panics", "it is panicking"),
        *("damaged database", "damaged db", "damaged data-dir", "damaged datadir", "damage to wal"),
        *("database is broken", "db is truncated", "data dir is broken", "wal is damaged"),
        *("failed to purge wal file", "invalid database", "data-dir x must be removed"),
        *("newer than datastore", "duplicate node name"),
    ],
)
def test_each_phrase_for_damage_fails_in_an_error(message):
    (finding,) = check_entries(entry(logged("error", message)))
    assert "an error that says" in finding


@pytest.mark.parametrize(
    "message",
    [
        *("it is corrupt", "corrupted page", "crc mismatch", "hash mismatch", "broken snapshot"),
        *("different hash", "data inconsistency", "corruption detected", "corruption found"),
    ],
)
def test_each_unambiguous_phrase_for_damage_fails_at_any_level(message):
    (finding,) = check_entries(entry(logged("info", message)))
    assert "a line that says" in finding


@pytest.mark.parametrize(
    "change",
    [
        {"LoadState": "masked"},
        {"ActiveState": "reloading"},
        {"SubState": "exited"},
        {"UnitFileState": "disabled"},
    ],
)
def test_each_property_of_a_unit_must_be_as_before(change):
    (finding,) = verification.check_services_unchanged(HOST, services(), services(**change))
    assert "rke2-server.service is" in finding


def test_a_member_that_has_not_started_is_not_counted_as_a_voter():
    nodes = [node("rke-cp01"), node(HOST)]
    members = membership(member("rke-cp01"), member(HOST, name=""))
    (finding,) = verification.check_voting_members(members, nodes[0], nodes)
    assert "1 of 2 etcd members vote, none of them on rke-cp02" in finding
