"""`next` measures the cluster again before each node."""

from dataclasses import replace

import pytest

from rke2_acceptance.rolls.checks.next_node import explain_outage
from rke2_acceptance.rolls.events import EventType, RollKind
from selftests.health.harness import delete, fault, load_example, merge, reply
from selftests.rolls.harness import serve_roll
from selftests.rolls.node.steps import (
    AGENT,
    FIRST,
    SECOND,
    THIRD,
    assert_passed,
    assert_stopped,
    pass_nodes,
    upgraded,
)

COREDNS = {"namespace": "kube-system", "name": "rke2-coredns-rke2-coredns"}
WORKLOAD = {"namespace": "kube-system", "name": "rke2-snapshot-controller"}
FAULTS = {
    "member down": (fault("etcd-member-down", node=THIRD), "next.quorum", "would lose quorum"),
    "dead fourth member": (fault("etcd-extra-member"), "next.quorum", "expected at least 3"),
    "learner": (fault("etcd-learner", node=THIRD), "next.quorum", "is a learner"),
    "alarm": (fault("etcd-alarm"), "next.quorum", "NOSPACE"),
    "not Ready": (fault("node-not-ready", node=AGENT), "next.nodes", f"{AGENT} is not Ready"),
    "cordoned": (fault("node-cordoned", node=AGENT), "next.nodes", "has been cordoned"),
    "third version": (upgraded(AGENT, "v1.36.9+rke2r1"), "next.nodes", "run v1.36.9+rke2r1"),
    "passed server": (reply(FIRST, "/secrets/", "\n500"), "next.nodes", "cannot read Secrets"),
    "CoreDNS": (fault("charts-break-dns"), "next.addons", "CoreDNS"),
    "no CoreDNS": (delete("Deployment", **COREDNS), "next.addons", "no longer exists"),
    "workload": (fault("workload-stays-down"), "next.workloads", WORKLOAD["name"]),
    "Longhorn": (fault("longhorn-degraded"), "next.volumes", "pvc-database is degraded"),
}


@pytest.mark.sampled
@pytest.mark.parametrize(("change", "gate", "cause"), FAULTS.values(), ids=FAULTS)
def test_a_fault_stops_the_second_server(lab, change, gate, cause):
    lab.open_roll()
    pass_nodes(lab, FIRST)
    lab.apply(change)
    result = lab.run_step("next", SECOND)
    assert_stopped(result, gate, cause)
    assert "restore" not in result.failures[gate]


def test_an_agent_waits_for_what_the_servers_really_run(lab):
    lab.open_roll()
    pass_nodes(lab, FIRST, SECOND)
    assert_stopped(lab.run_step("next", AGENT), "next.order", THIRD)


def test_another_api_server_must_be_ready(lab):
    lab.open_roll()
    lab.apply(reply(SECOND, "6443/readyz", "[-]etcd failed\n500"))
    assert_passed(lab.run_step("next", FIRST, gates=["next.api"]))
    lab.apply(reply(THIRD, "6443/readyz", "[-]etcd failed\n500"))
    assert_stopped(lab.run_step("next", FIRST, gates=["next.api"]), "next.api", "failing etcd")


def test_only_a_resumed_or_replaced_node_may_be_broken(lab):
    lab.open_roll()
    lab.record(EventType.RESERVED, THIRD)
    lab.apply(
        fault("etcd-learner", node=THIRD),
        fault("node-not-ready", node=THIRD),
        fault("cni-crash-loop", node=THIRD),
        merge(
            "DaemonSet", {"status": {"numberAvailable": 4}}, namespace="kube-system", name="cilium"
        ),
    )
    assert lab.run_step("next", THIRD).failures
    assert lab.run_step("next", SECOND, resume=True).failures
    result = lab.run_step("next", THIRD, resume=True)
    assert_passed(result)
    lab.roll.kind, lab.roll.target = RollKind.REPLACE, None
    assert_passed(lab.run_step("next", THIRD, gates=result.verdicts))


def test_resume_excuses_nothing_for_a_node_that_has_not_begun(lab):
    lab.open_roll()
    lab.apply(fault("node-not-ready", node=AGENT))
    result = lab.run_step("next", AGENT, gates=["next.nodes"], resume=True)
    assert_stopped(result, "next.nodes", f"{AGENT} is not Ready")


@pytest.mark.thorough
def test_five_members_keep_quorum_with_one_down_but_it_still_stops_the_roll(tmp_path):
    with serve_roll(tmp_path, "hardened") as lab:
        first, second, *_ = (node.name for node in lab.cluster.etcd_nodes)
        lab.open_roll()
        lab.apply(fault("etcd-member-down", node=second))
        assert_stopped(lab.run_step("next", first), "next.nodes", second)


@pytest.mark.parametrize(
    ("servers", "reason"), [(1, "only etcd member"), (2, "two members"), (3, None)]
)
def test_an_outage_is_expected_below_three_members(servers, reason):
    cluster = load_example("hardened")
    cluster = replace(cluster, nodes=(*cluster.control_planes[:servers], *cluster.workers))
    explanation = explain_outage(cluster, cluster.nodes[0])
    assert reason in explanation if reason else explanation is None
    assert explain_outage(cluster, cluster.workers[0]) is None


def test_an_accepted_node_hides_no_other_problem(lab):
    lab.open_roll()
    lab.record(EventType.BEFORE_PASSED, accepted={f"next.nodes={AGENT}": "its disk is broken"})
    lab.apply(fault("node-not-ready", node=AGENT))
    assert_passed(lab.run_step("next", FIRST, gates=["next.nodes", "next.recheck"]))
    lab.apply(reply("rke-platform02", "systemctl show", rc=1))
    assert lab.run_step("next", FIRST, gates=["next.nodes"]).verdicts == {"next.nodes": "UNKNOWN"}
