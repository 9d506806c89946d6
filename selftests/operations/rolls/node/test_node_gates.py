"""`node` passes only when every layer runs the target, and it names the first cause."""

from dataclasses import replace

import pytest

from rke2_acceptance.cluster.queries.requests import HostCommand, KubeGet
from rke2_acceptance.common.findings.verdicts import CheckFailedError
from rke2_acceptance.components.nodes.path_lookup import list_path_lookups
from rke2_acceptance.lab.components.rolls.installer import install_rke2
from rke2_acceptance.operations.roll_checks import recovery
from rke2_acceptance.procedures.rolls.events import EventType
from rke2_acceptance.records.applylog.redaction.redact import REDACTOR
from selftests.operations.health.harness import fault, merge, reply
from selftests.operations.rolls.harness import TARGET, serve_roll
from selftests.operations.rolls.node.steps import (
    AGENT,
    FIRST,
    SECOND,
    assert_passed,
    assert_stopped,
    upgraded,
)

pytestmark = pytest.mark.thorough


OLD = "v1.36.3+rke2r1"
OLD_IMAGE = "rancher/hardened-kubernetes:v1.36.4-rke2r1-build20260820"
MANIFESTS = "/var/lib/rancher/rke2/agent/pod-manifests"


def install_only(world):
    install_rke2(world, world.hosts[FIRST], TARGET)


def remove_manifest(world):
    world.hosts[FIRST].files.remove(f"{MANIFESTS}/kube-proxy.yaml")


FAULTS = {
    "untouched": ([], "node.version", f"binary on disk is {OLD}"),
    "not restarted": ([install_only], "node.version", "RKE2 was not restarted"),
    "learner": ([upgraded(FIRST), fault("learner-stays")], "node.etcd", "is a learner"),
    "new cluster": (
        [upgraded(FIRST), fault("etcd-member-missing", node=FIRST)],
        "node.etcd",
        "has no members in the cluster's etcd",
    ),
    "stale Ready": ([upgraded(FIRST), fault("ready-is-stale")], "node.ready", "Ready is stale"),
    "old kubelet": (
        [
            upgraded(FIRST),
            merge("Node", {"status": {"nodeInfo": {"kubeletVersion": OLD}}}, name=FIRST),
        ],
        "node.ready",
        f"the kubelet is {OLD}",
    ),
    "old API server": (
        [upgraded(FIRST), fault("old-apiserver-stays")],
        "node.static-pods",
        f"kube-apiserver has a new manifest, but the old pod ({OLD}) still runs",
    ),
    "no kube-proxy": ([upgraded(FIRST), remove_manifest], "node.static-pods", "has no manifest"),
    "old /version": (
        [upgraded(FIRST), reply(FIRST, "6443/version", f'{{"gitVersion": "{OLD}"}}\n200')],
        "node.api",
        f"/version is {OLD}",
    ),
    "no Secrets": (
        [upgraded(FIRST), reply(FIRST, "/secrets/", "\n500")],
        "node.api",
        "cannot read Secrets (HTTP 500)",
    ),
    "CNI": ([upgraded(FIRST), fault("cni-crash-loop", node=FIRST)], "node.pods", "the CNI pod"),
    "no CNI": ([upgraded(FIRST), fault("cni-missing")], "node.pods", "has no pod of the CNI"),
    "cordoned": ([upgraded(FIRST), fault("left-cordoned")], "node.schedulable", "kubectl uncordon"),
}


@pytest.mark.parametrize(("changes", "gate", "cause"), FAULTS.values(), ids=FAULTS)
def test_a_fault_is_stopped_at_its_gate(lab, changes, gate, cause):
    lab.open_roll()
    lab.apply(*changes)
    result = lab.run_step("node", FIRST)
    assert_stopped(result, gate, cause)
    assert "restore" not in result.failures[gate]


def test_the_revision_counts_in_the_binary_and_in_each_image(lab):
    target = "v1.36.4+rke2r2"
    lab.open_roll(target=target)
    lab.apply(upgraded(AGENT))
    assert_stopped(lab.run_step("node", AGENT), "node.version", f"is {TARGET}, expected {target}")
    manifest = f"{MANIFESTS}/kube-proxy.yaml:    image: {OLD_IMAGE}\n"
    lab.apply(upgraded(AGENT, target), reply(AGENT, "pod-manifests", manifest))
    assert_stopped(lab.run_step("node", AGENT), "node.static-pods", f"is {TARGET} in its manifest")


def test_what_was_wrong_before_the_roll_is_excused(lab):
    lab.apply(fault("node-cordoned", node=AGENT))
    lab.open_roll()
    lab.apply(upgraded(AGENT), fault("pods-crash-loop", label="component=nodeplugin", node=AGENT))
    name = "kube-system/ceph-csi-rbd-nodeplugin"
    assert_stopped(lab.run_step("node", AGENT), "node.pods", name)
    lab.roll.facts["degraded_daemon_sets"] = [name]
    assert_passed(lab.run_step("node", AGENT))
    lab.roll.facts["degraded_daemon_sets"], lab.roll.accepted = [], {f"node.pods={name}": "known"}
    assert_passed(lab.run_step("node", AGENT))


@pytest.mark.parametrize("hours", [-3, 3])
def test_ready_is_judged_by_the_clock_of_the_node(lab, hours):
    def set_clock(world):
        world.hosts[AGENT].clock_offset = hours * 3600.0

    lab.open_roll()
    lab.apply(set_clock, upgraded(AGENT))
    assert_passed(lab.run_step("node", AGENT))
    lab.apply(fault("ready-is-stale"))
    assert_stopped(lab.run_step("node", AGENT), "node.ready", "Ready is stale")


def test_a_lost_quorum_names_the_snapshot(lab):
    lab.open_roll()
    snapshot = {"name": "s1", "copy": "bastion:/s/s1", "sha256": "ab", "token_sha256": "cd" * 32}
    lab.record(EventType.BEFORE_PASSED, facts={"snapshot": snapshot | {"created": "noon"}})
    lab.apply(upgraded(FIRST), fault("etcd-quorum-lost"))
    limits = dict.fromkeys(("etcd", "kubectl", "api_request"), 0.2)
    result = lab.run_step("node", FIRST, limits=limits)
    phrases = ("lost quorum", "bastion:/s/s1", "256 ab", "since noon", "in Git", "escalate")
    assert_stopped(result, "node.etcd", *phrases)
    assert "cd" * 32 in REDACTOR.redact_fields(result.failures)["node.etcd"]
    message = lab.run_step("next", SECOND, gates=["next.nodes"], limits=limits).failures
    assert "lost quorum" in message["next.nodes"]
    assert "--accept='next.nodes: " not in message["next.nodes"]


def test_a_ready_node_takes_one_round_and_no_list_of_the_cluster(lab, monkeypatch):
    lab.open_roll()
    lab.apply(upgraded(SECOND))
    context, rounds = lab.build_context(node=SECOND), []
    send = lab.client.send
    monkeypatch.setattr(lab.client, "send", lambda batch: rounds.append(batch) or send(batch))
    assert context.evaluate(recovery.check_node) == ()
    # The inventory states no paths. In a step, its batch has already looked them up.
    lookups, requests = filter(None, rounds)
    assert lookups == list_path_lookups(context.cluster, requests)
    assert all(SECOND in request.path for request in requests if isinstance(request, KubeGet))
    hosts = {request.host for request in requests if isinstance(request, HostCommand)}
    assert hosts == {FIRST, SECOND}
    reads = [item for item in lab.client.pop_evidence() if "/secrets/" in str(item.request)]
    assert [read.stdout for read in reads if read.request in requests] == [b"\n200"]


def settle_with(lab, *changes_by_sample):
    """Run the settling gate, and apply one list of changes after each of its first samples."""
    lab.open_roll()
    lab.apply(upgraded(AGENT))
    context, pending = lab.build_context("node.settled", AGENT), list(changes_by_sample)

    def wait(observe, until, **_options):
        for _ in range(3):
            if until(value := observe()):
                return value
            if pending:
                lab.apply(*pending.pop(0))
        raise CheckFailedError("the time is up")

    recovery.require_settled(replace(context, wait=wait))


def restart_unit(world):
    units = world.hosts[AGENT].units
    units["rke2-agent.service"] = replace(units["rke2-agent.service"], restarts=1)


def restart_container(count):
    statuses = [{"name": "kube-proxy", "ready": True, "restartCount": count}]
    patch = {"status": {"containerStatuses": statuses}}
    return merge("Pod", patch, namespace="kube-system", name=f"kube-proxy-{AGENT}")


def test_a_restart_between_two_samples_fails_the_settling(lab):
    with pytest.raises(AssertionError, match="RKE2 restarted during the settling time"):
        settle_with(lab, [restart_unit])


def test_a_container_that_keeps_restarting_never_settles(lab):
    with pytest.raises(AssertionError, match=r"interrupted 3 times.*kube-proxy.* has restarted"):
        settle_with(lab, *([restart_container(count)] for count in range(1, 50)))


def test_one_interruption_starts_the_settling_again(lab):
    cordon, uncordon = (
        merge("Node", {"spec": {"unschedulable": value}}, name=AGENT) for value in (True, False)
    )
    later_samples = []
    settle_with(lab, [cordon], [uncordon], [later_samples.append])
    assert later_samples


@pytest.mark.parametrize("example", [None, "single-server", "hardened", "split-roles"])
def test_a_good_upgrade_passes(tmp_path, example):
    with serve_roll(tmp_path, example) as lab:
        lab.open_roll()
        names = list(lab.roll.nodes)
        for name in names:
            if name in {*names[:2], names[-1]}:
                failures = lab.run_step("next", name).failures
                assert list(failures) == (["next.outage"] if len(names) == 1 else [])
            lab.record(EventType.RESERVED, name)
            lab.apply(upgraded(name))
            assert_passed(result := lab.run_step("node", name))
            assert result.saved["version"] == TARGET
            lab.record(EventType.NODE_PASSED, name)
        assert_passed(result := lab.run_step("after"))
        assert result.saved["versions"] == dict.fromkeys(lab.roll.nodes, TARGET)
