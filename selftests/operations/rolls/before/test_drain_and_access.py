"""A roll needs disk space, drains that can finish, and a suite that survives it."""

from dataclasses import replace

import pytest

from rke2_acceptance.operations.roll_checks import preflight
from rke2_acceptance.procedures.rolls.events import EventType, RollKind
from selftests.operations.health.cluster_changes import owned_by, pod
from selftests.operations.health.harness import fault, merge, reply

WEB = fault("emptydir-pod", node="rke-platform01", name="web")
BUDGET = fault("pdb-forbids", label="app=web", namespace="default", name="web-stays")
DRAIN_GATES = ["before.budgets", "before.room"]


def change_web(spec):
    return merge("Pod", {"spec": spec}, namespace="default", labels={"app": "web"})


@pytest.mark.thorough
def test_a_budget_that_forbids_the_drain_stops_before_and_its_node(lab):
    lab.apply(WEB, BUDGET, fault("pdb-forbids", label="app=nothing"))
    assert lab.run_step("before", gates=DRAIN_GATES).verdicts == {}
    lab.create_roll(drains=True)
    ((gate, message),) = lab.run_step("before", gates=DRAIN_GATES).failures.items()
    assert gate == "before.budgets"
    assert "default/web-stays allows zero disruptions" in message
    assert "--accept='before.budgets=default/web-stays: REASON'" in message
    assert "nothing-may-go" not in message
    for node, verdict in ("rke-platform01", "FAIL"), ("rke-platform02", "PASS"):
        result = lab.run_step("next", node, gates=["next.budgets"])
        assert result.verdicts == {"next.budgets": verdict}
    lab.record(EventType.RESERVED, "rke-cp01")
    assert lab.run_step("before", gates=DRAIN_GATES).verdicts == {}
    lab.create_roll(RollKind.REBOOT, nodes=["rke-platform02"], drains=True)
    assert not lab.run_step("before", gates=DRAIN_GATES).failures


@pytest.mark.thorough
def test_a_budget_is_accepted_by_its_name(lab):
    lab.apply(WEB, BUDGET)
    for name, verdict in ("default/x*", "FAIL"), ("default/web-stays", "PASS"), ("*/web-*", "PASS"):
        lab.create_roll(drains=True, accepted={f"before.budgets={name}": "by design"})
        for step, node in ("before", None), ("next", "rke-platform01"):
            result = lab.run_step(step, node, gates=[f"{step}.budgets"])
            assert result.verdicts == {f"{step}.budgets": verdict}


@pytest.mark.thorough
def test_pods_must_fit_on_a_node_that_can_run_them(lab):
    def find_problem(*changes):
        lab.apply(*changes)
        return lab.run_step("before", gates=["before.room"]).failures.get("before.room", "")

    lab.create_roll(drains=True)
    large = {"containers": [{"name": "web", "resources": {"requests": {"memory": "20Gi"}}}]}
    assert find_problem(WEB, change_web(large)) == ""
    small = {"status": {"allocatable": {"memory": "16Gi"}}}
    others = [merge("Node", small, name=f"rke-platform0{number}") for number in (2, 3)]
    assert "too few free resources (memory)" in find_problem(*others)
    assert find_problem(change_web({"tolerations": [{"operator": "Exists"}]})) == ""
    pinned = {"nodeSelector": {"kubernetes.io/hostname": "rke-platform01"}}
    assert "no other available node matches" in find_problem(change_web(pinned))


@pytest.mark.thorough
@pytest.mark.parametrize(("namespace", "verdict"), [("shop", "FAIL"), ("kube-system", "PASS")])
def test_only_an_add_on_may_have_a_replica_that_waits_for_its_node(lab, namespace, verdict):
    labels = {"app": "spread"}
    term = {"topologyKey": "kubernetes.io/hostname", "labelSelector": {"matchLabels": labels}}
    affinity = {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}
    metadata = {"labels": labels, **owned_by("StatefulSet", "spread")}
    for node in lab.cluster.nodes:
        spec = {"nodeName": node.name, "affinity": affinity}
        lab.apply(pod(f"{namespace}/spread-{node.name}", metadata=metadata, spec=spec))
    lab.create_roll(drains=True)
    assert lab.run_step("before", gates=["before.room"]).verdicts == {"before.room": verdict}


@pytest.mark.thorough
def test_a_node_needs_space_for_the_new_images(lab):
    assert lab.run_step("before", gates=["before.disk"]).verdicts == {"before.disk": "PASS"}
    lab.apply(fault("disk-full", host="rke-platform02", bytes=2**31))
    message = lab.run_step("before", gates=["before.disk"]).failures["before.disk"]
    assert message.startswith("rke-platform02: only 2")
    lab.create_roll(accepted={"before.disk=rke-platform02": "its images are preloaded"})
    lab.apply(reply("rke-platform01", "--output=avail", rc=1))
    assert lab.run_step("before", gates=["before.disk"]).verdicts == {"before.disk": "UNKNOWN"}


@pytest.mark.thorough
def test_the_disk_of_a_dead_agent_is_unknown_until_it_is_accepted(lab):
    lab.apply(fault("host-down", host="rke-platform02"))
    result = lab.run_step("before", gates=["before.disk"])
    assert result.verdicts == {"before.disk": "UNKNOWN"}
    assert "--accept='before.disk=rke-platform02: REASON'" in result.failures["before.disk"]
    lab.create_roll(accepted={"before.disk=rke-platform02": "it waits for a new disk"})
    assert lab.run_step("before", gates=["before.disk"]).verdicts == {"before.disk": "PASS"}


def test_the_suite_does_not_reboot_or_replace_its_own_host(start_lab, tmp_path, monkeypatch):
    lab = start_lab("split-roles")
    monkeypatch.setattr(preflight, "MACHINE_ID_FILE", tmp_path / "machine-id")
    preflight.MACHINE_ID_FILE.write_text(f"{lab.lab.world.hosts['agent-2'].machine_id}\n")
    context = lab.build_context()
    assert context.evaluate(preflight.check_access) == ()
    assert context.facts["carriers"] == {
        "api-1": ["is the suite's jump host", "keeps the lock"],
        "agent-2": ["runs the suite"],
    }
    for kind in (RollKind.REBOOT, RollKind.REPLACE):
        for node, failures in ("agent-1", []), ("agent-2", ["before.access"]):
            lab.create_roll(kind, nodes=[node])
            assert list(lab.run_step("before", gates=["before.access"]).failures) == failures


def test_the_outage_of_the_only_server_is_announced(start_lab):
    lab, notes = start_lab("edge"), []
    for accepted in ({}, {"next.outage": "announced"}):
        lab.create_roll(accepted=accepted)
        preflight.announce_outages(replace(lab.build_context(), note=notes.append))
    announced, acknowledged = notes
    assert "will be down while edge-server restarts" in announced
    assert "--accept='next.outage: REASON'" in announced
    assert "--accept" not in acknowledged
