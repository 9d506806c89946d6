"""Situations in which a node could once neither pass nor be repaired."""

import re
from dataclasses import replace

import pytest

from rke2_acceptance.components.nodes.identity import Identity
from rke2_acceptance.operations.roll_checks.outage import is_outage_repair
from rke2_acceptance.procedures.rolls.events import EventType
from selftests.operations.health.harness import fault, load_example, reply
from selftests.operations.rolls.harness import serve_roll
from selftests.operations.rolls.node.steps import (
    AGENT,
    FIRST,
    SECOND,
    assert_passed,
    assert_stopped,
    upgraded,
)
from selftests.operations.rolls.node.test_node_gates import MANIFESTS, OLD

pytestmark = pytest.mark.thorough


def pin_images_by_digest(world):
    files = world.hosts[FIRST].files
    for name in files.list_directory(MANIFESTS):
        path = f"{MANIFESTS}/{name}"
        content, count = re.subn(rb":v1\.[\w.-]+", b"@sha256:" + b"1" * 64, files.read(path))
        assert count or name != "kube-apiserver.yaml"
        files.add_file(path, content, 0o600, "root")


def test_images_that_are_pinned_by_digest_pass_unless_the_api_server_is_old(lab):
    lab.open_roll()
    lab.apply(upgraded(FIRST), pin_images_by_digest)
    gates = ["node.static-pods", "node.api"]
    assert_passed(lab.run_step("node", FIRST, gates=gates))
    lab.apply(reply(FIRST, "6443/version", f'{{"gitVersion": "{OLD}"}}\n200'))
    assert_stopped(lab.run_step("node", FIRST, gates=gates), "node.api", OLD)


def test_a_node_that_is_down_is_reported_with_the_option_that_skips_it(lab):
    lab.open_roll()
    lab.apply(fault("node-not-ready", node=AGENT))
    result = lab.run_step("next", SECOND, gates=["next.nodes"])
    assert_stopped(result, "next.nodes", f"--skip='{AGENT}: REASON'")


def test_one_of_two_members_is_repaired_only_while_it_alone_keeps_the_api_down(tmp_path):
    hardened = load_example("hardened")
    first, second, *_ = hardened.control_planes

    def is_repair():
        return is_outage_repair(lab.build_context("next.state", first.name, resume=True))

    with serve_roll(tmp_path, replace(hardened, nodes=(first, second))) as lab:
        identity = Identity(lab.cluster, lab.client).cluster_id(lab.cluster.node(first.name))
        lab.open_roll(gates=(), identity=identity)
        lab.record(EventType.NODE_FAILED, first.name)
        assert not is_repair()
        lab.apply(fault("etcd-member-down", node=first.name))
        assert is_repair()
        lab.roll.identity = "another:cluster"
        assert not is_repair()
        lab.roll.identity = identity
        lab.apply(reply(second.name, "2381/health", rc=7))
        assert not is_repair()
