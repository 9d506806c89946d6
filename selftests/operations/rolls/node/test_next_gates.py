"""`next` measures the cluster again before each node."""

import json
from dataclasses import replace
from datetime import UTC, datetime

import pytest

from rke2_acceptance.operations.disruption.control_plane import explain_outage
from rke2_acceptance.procedures.rolls.events import EventType, RollKind
from selftests.operations.health.harness import delete, fault, load_example, merge, reply
from selftests.operations.rolls.harness import serve_roll
from selftests.operations.rolls.node.steps import (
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


@pytest.mark.thorough
@pytest.mark.parametrize(("change", "gate", "cause"), FAULTS.values(), ids=FAULTS)
def test_a_fault_stops_the_second_server(lab, change, gate, cause):
    lab.open_roll()
    pass_nodes(lab, FIRST)
    lab.apply(change)
    result = lab.run_step("next", SECOND)
    assert_stopped(result, gate, cause)
    assert "restore" not in result.failures[gate]


@pytest.mark.thorough
def test_an_agent_waits_for_what_the_servers_really_run(lab):
    lab.open_roll()
    pass_nodes(lab, FIRST, SECOND)
    assert_stopped(lab.run_step("next", AGENT), "next.order", THIRD)


def list_contacted_agents(lab, step, node=None, **options):
    """Run a step, which must pass, and return the agents on which it ran a command."""
    log = lab.lab.run_directory / "commands.jsonl"
    earlier = len(log.read_text().splitlines())
    assert_passed(lab.run_step(step, node, **options))
    hosts = {json.loads(line)["host"] for line in log.read_text().splitlines()[earlier:]}
    return hosts & {agent.name for agent in lab.cluster.workers}


@pytest.mark.thorough
def test_only_after_logs_in_to_untouched_agents(lab):
    lab.open_roll()
    assert list_contacted_agents(lab, "next", FIRST) == set()
    pass_nodes(lab, AGENT)
    assert list_contacted_agents(lab, "next", FIRST, gates=["next.nodes"]) == {AGENT}
    assert len(list_contacted_agents(lab, "after", gates=["after.nodes"])) == 2


@pytest.mark.thorough
def test_health_between_nodes_logs_in_to_no_untouched_agent(lab):
    lab.open_roll()
    assert list_contacted_agents(lab, "next", FIRST, gates=["next.health"]) == set()


@pytest.mark.thorough
def test_an_untouched_agents_lease_is_judged_by_its_own_clock_if_it_looks_stale(lab):
    lab.open_roll()
    lab.apply(fault("clock-skew", host=AGENT, seconds=-600))
    assert list_contacted_agents(lab, "next", FIRST, gates=["next.nodes"]) == {AGENT}


@pytest.mark.thorough
def test_an_untouched_agent_with_a_stale_lease_stops_the_roll(lab):
    lab.open_roll()
    lab.apply(fault("lease-stale", node=AGENT))
    result = lab.run_step("next", FIRST, gates=["next.nodes"])
    assert_stopped(result, "next.nodes", f"{AGENT} has not renewed its Lease")


def claim(uid, phase, volume):
    """Return the change that puts this claim in the place of any with its name."""
    created = f"{datetime.now(UTC):%FT%TZ}"
    metadata = {"namespace": "default", "name": "data", "uid": uid, "creationTimestamp": created}
    item = {
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": metadata,
        "spec": {"volumeName": volume},
        "status": {"phase": phase},
    }
    return lambda world: world.objects.put(item)


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("change", "verdict"),
    [
        (claim("new", "Bound", "pv-2"), "PASS"),
        (claim("new", "Pending", ""), "PASS"),
        (claim("new", "Lost", "pv-2"), "FAIL"),
        (claim("old", "Lost", "pv-1"), "FAIL"),
        (claim("old", "Bound", "pv-2"), "FAIL"),
    ],
    ids=["recreated", "recreated and pending", "recreated and lost", "lost", "another volume"],
)
def test_a_claim_may_be_created_again_but_not_lose_its_volume(lab, change, verdict):
    lab.apply(claim("old", "Bound", "pv-1"))
    lab.open_roll()
    lab.apply(change)
    assert lab.run_step("next", FIRST, gates=["next.volumes"]).verdicts == {"next.volumes": verdict}


@pytest.mark.thorough
@pytest.mark.parametrize(("phase", "verdict"), [("Pending", "PASS"), ("Lost", "FAIL")])
def test_health_lets_a_new_claim_be_pending(lab, phase, verdict):
    lab.open_roll()
    lab.apply(claim("new", phase, ""))
    result = lab.run_step("next", FIRST, gates=["next.health"])
    assert result.verdicts == {"next.health": verdict}, result.failures


@pytest.mark.thorough
def test_another_api_server_must_be_ready(lab):
    lab.open_roll()
    lab.apply(reply(SECOND, "6443/readyz", "[-]etcd failed\n500"))
    assert_passed(lab.run_step("next", FIRST, gates=["next.api"]))
    lab.apply(reply(THIRD, "6443/readyz", "[-]etcd failed\n500"))
    assert_stopped(lab.run_step("next", FIRST, gates=["next.api"]), "next.api", "failing etcd")


@pytest.mark.thorough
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


@pytest.mark.thorough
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


@pytest.mark.thorough
def test_an_accepted_node_hides_no_other_problem(lab):
    lab.open_roll()
    lab.record(EventType.BEFORE_PASSED, accepted={f"next.nodes={AGENT}": "its disk is broken"})
    lab.apply(fault("node-not-ready", node=AGENT))
    assert_passed(lab.run_step("next", FIRST, gates=["next.nodes", "next.recheck"]))
    lab.apply(reply(SECOND, "systemctl show", rc=1))
    assert lab.run_step("next", FIRST, gates=["next.nodes"]).verdicts == {"next.nodes": "UNKNOWN"}
