"""The gates around the replacement of a node."""

from dataclasses import replace

import pytest

from rke2_acceptance.lab.components.rolls import replacement
from rke2_acceptance.lab.components.rolls.operator import wait_until_settled
from rke2_acceptance.lab.model.provision import get_join_secret
from rke2_acceptance.operations.roll_checks.maintenance import adapt_cluster, explain_refusal
from rke2_acceptance.procedures.rolls.events import EventType, RollKind
from selftests.operations.health.harness import fault, load_example
from selftests.operations.rolls.maintenance.maintenance_lab import open_maintenance

FIRST = "rke-cp01"


def set_setting(key, value):
    return lambda world: replacement.set_setting(world.hosts[FIRST], key, value)


@pytest.mark.thorough
def test_a_dead_first_server_is_replaced(tmp_path):
    with open_maintenance(tmp_path, "replace", [FIRST], fault("node-dead")) as roll:
        assert "kubectl delete node" in roll.find_failures("next", FIRST)["next.removed"]
        roll.complete(FIRST)
        roll.require_pass("next", FIRST, resume=True)
        roll.require_pass("after")


@pytest.mark.thorough
def test_a_node_that_was_not_rebuilt_is_neither_released_nor_passed(tmp_path):
    with open_maintenance(tmp_path, "replace", [FIRST]) as roll:
        failures = roll.find_failures("next", FIRST)
        assert "rke2-server.service is already running" in failures["next.wiped"]
        assert "has not been replaced" in roll.find_failures("node", FIRST)["node.replaced"]

        roll.apply(fault("server-stopped", node=FIRST), wait_until_settled)
        failures = roll.find_failures("next", FIRST, "next.wiped")
        assert "data from an earlier start" in failures["next.wiped"]

        roll.apply(fault("etcd-member-down", node="rke-cp03"))
        assert "before.other-members" in roll.find_failures("before", None, "before.other-members")


@pytest.mark.thorough
def test_a_rebuilt_server_starts_only_with_the_settings_of_this_cluster(tmp_path):
    gates = "next.join-settings", "next.join-token"
    with open_maintenance(tmp_path, "replace", [FIRST], fault("rebuilt-without-server")) as roll:
        roll.act("next")
        assert list(failures := roll.find_failures("next", FIRST)) == ["next.join-settings"]
        assert "would found a new cluster" in failures["next.join-settings"]
        assert "`server: https://10.72.0.20:9345`" in failures["next.join-settings"]

        password = get_join_secret(roll.lab.lab.world)
        for key, wrong, correct, expected in (
            ("server", "https://10.72.0.21:9345", "https://10.72.0.22:9345", "the node itself"),
            ("server", "https://10.72.0.20:6443", "https://10.72.0.20:9345", "not the URL of a"),
            ("cluster-domain", "other.local", None, "`cluster-domain` is `other.local`"),
            ("disable-etcd", "true", "false", "`disable-etcd` is `true`"),
            ("token", "another-token", f'"{password}"  # the short form', "not this cluster's"),
            ("token", None, password, "has no token"),
        ):
            roll.apply(set_setting(key, wrong))
            (message,) = roll.find_failures("next", FIRST, *gates).values()
            assert expected in message
            assert password not in message
            roll.apply(set_setting(key, correct))
            assert roll.find_failures("next", FIRST, *gates) == {}

        roll.apply(
            lambda world: world.hosts[FIRST].files.add_file("/etc/token", password.encode()),
            set_setting("token", None),
            set_setting("token-file", "/etc/token"),
            set_setting("service-cidr", "10.99.0.0/16"),
        )
        assert list(roll.find_failures("next", FIRST, *gates)) == ["next.join-settings"]


@pytest.mark.thorough
def test_leftovers_and_a_new_host_key_keep_a_rebuilt_server_from_starting(tmp_path):
    faults = map(
        fault, ("member-left-over", "node-password-left-over", "rebuilt-with-new-host-key")
    )
    with open_maintenance(tmp_path, "replace", [FIRST], fault("node-dead"), *faults) as roll:
        roll.act("next")
        failures = roll.find_failures("next", FIRST, "next.removed", "next.wiped")
        assert "on rke-cp02: " in failures["next.removed"]
        assert "member remove" in failures["next.removed"]
        assert "delete secret rke-cp01.node-password.rke2" in failures["next.removed"]
        assert "only if rke-cp01 was rebuilt" in failures["next.wiped"]


@pytest.mark.thorough
def test_a_server_that_founded_a_new_cluster_is_caught_and_can_be_rebuilt_again(tmp_path):
    with open_maintenance(tmp_path, "replace", [FIRST]) as roll:
        roll.reserve(FIRST)
        roll.apply(set_setting("server", None))
        roll.act("node", FIRST)
        gate, message = next(iter(roll.find_failures("node", FIRST).items()))
        assert gate == "node.same-cluster"
        assert "founded a new cluster" in message
        assert message.index("stop keepalived") < message.index("rke2-killall.sh")
        assert "sudo env RKE2_DATA_DIR=/var/lib/rancher/rke2 /usr/local/bin/" in message

        roll.apply(fault("old-killall", node=FIRST), fault("database-mounted", node=FIRST))
        message = roll.find_failures("node", FIRST, gate)[gate]
        assert f"power {FIRST} off" in message
        assert "bin/rke2-killall.sh" not in message

        roll.lab.record(EventType.NODE_FAILED, FIRST)
        roll.act("next", FIRST)
        roll.require_pass("next", FIRST, resume=True)
        roll.act("node", FIRST)
        roll.require_pass("node", FIRST)


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("example", "name"),
    [
        (None, "rke-platform01"),
        ("edge", "edge-agent-1"),
        ("hardened", "cp-1"),
        ("load-balancer", "server-2"),
        ("split-roles", "etcd-1"),
        ("split-roles", "api-2"),
    ],
)
def test_a_dead_node_of_any_role_is_replaced(tmp_path, example, name):
    dead = fault("node-dead", node=name)
    with open_maintenance(tmp_path, "replace", [name], dead, example=example) as roll:
        roll.complete(name)
        roll.require_pass("after")


@pytest.mark.parametrize(
    ("example", "kind", "name", "expected"),
    [
        ("edge", "replace", "edge-server", "is the only server"),
        ("split-roles", "replace", "api-1", "is reached through api-1"),
        ("load-balancer", "encryption-key", "server-1", "leaves out server-2, server-3"),
        ("load-balancer", "replace", "server-1", ""),
        ("edge", "restart", "edge-server", ""),
    ],
)
def test_the_inventory_rules_out_some_rolls(example, kind, name, expected):
    refusal = explain_refusal(load_example(example), RollKind(kind), [name])
    assert expected in refusal
    assert bool(refusal) == bool(expected)


def test_a_node_with_a_machine_id_is_not_replaced():
    cluster = load_example("load-balancer")
    pinned = replace(cluster.nodes[0], machine_id="0" * 32)
    cluster = replace(cluster, nodes=(pinned, *cluster.nodes[1:]))
    assert "`machine_id`" in explain_refusal(cluster, RollKind.REPLACE, [pinned.name])


def test_the_replaced_node_is_neither_the_first_server_nor_the_admin_host():
    cluster = replace(
        load_example("load-balancer"), entry_node="server-1", operations={"kubeconfig": "/k"}
    )
    adapted = adapt_cluster(cluster, RollKind.REPLACE, ["server-1"])
    assert (adapted.first_control_plane.name, adapted.admin_host) == ("server-2", "server-2")
    assert adapted.operations == {}
    assert set(adapted.nodes) == set(cluster.nodes)
    assert adapt_cluster(cluster, RollKind.REBOOT, ["server-1"]) is cluster
