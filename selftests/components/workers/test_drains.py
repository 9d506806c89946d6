"""Tests of the queries behind a drain: its unit and journal, budgets and controllers."""

from dataclasses import replace

import pytest

from rke2_acceptance.cluster.inventory.cluster import Label
from rke2_acceptance.cluster.queries.kube.model import OwnerReference, parse_list
from rke2_acceptance.cluster.queries.kube.pods import parse_pods
from rke2_acceptance.cluster.queries.kube.workloads import Budget, ReplicaSet
from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.workers.drain import Drains
from selftests.components.drill_world import build_drill_world
from selftests.components.restore_drill.test_journal import entry
from selftests.components.texts import items, pod_object
from selftests.components.world import Reply
from selftests.drills.test_drill_units import shown

UNIT = "rke2-drill-x-W-1-1"
POD = replace(
    parse_pods(items([pod_object("web-a", "rke-platform01", "default")])).pods[0],
    labels=(Label("app", "web"),),
)


def test_unit_and_own_lines_of_a_drain_are_read():
    world = build_drill_world()
    state = shown(
        f"{UNIT}.service", "loaded", "active", "exited", Result="success", ExecMainStatus="0"
    )
    world.say(
        "rke-cp01",
        f"systemctl show -p Id,LoadState,ActiveState,SubState,Result,ExecMainStatus {UNIT}.service",
        Reply(state),
    )
    unit_field = {"_SYSTEMD_UNIT": f"{UNIT}.service"}
    lines = [
        entry("node/rke-platform01 cordoned", **unit_field),
        entry(f"Finished {UNIT}.service.", _SYSTEMD_UNIT="init.scope"),
        entry([0xFF, 0x41], **unit_field),
    ]
    journal = f"sudo -n journalctl -u {UNIT}.service -o json --all --no-pager"
    world.say("rke-cp01", journal, Reply("\n".join(lines)))
    drain = Drains(world.cluster, world).for_unit(world.cluster.node("rke-cp01"), UNIT)
    assert drain.lines == ("node/rke-platform01 cordoned", "\ufffdA")
    world.forget()
    world.say("rke-cp01", journal, Reply("", rc=1, stderr="No journal files were found."))
    with pytest.raises(InconclusiveError, match="No journal files"):
        Drains(world.cluster, world).for_unit(world.cluster.node("rke-cp01"), UNIT)


def budgets(selector=None, **status):
    spec = {} if selector is None else {"selector": selector}
    metadata = {"name": "web", "namespace": "default"}
    return items([{"metadata": metadata, "spec": spec, "status": status}])


@pytest.mark.parametrize(
    ("selector", "covers"),
    [
        (None, False),
        ({}, True),
        ({"matchLabels": {"app": "web"}}, True),
        ({"matchLabels": {"app": "web", "tier": "x"}}, False),
        ({"matchExpressions": [{"key": "app", "operator": "In", "values": ["a", "web"]}]}, True),
        ({"matchExpressions": [{"key": "app", "operator": "NotIn", "values": ["web"]}]}, False),
        ({"matchExpressions": [{"key": "tier", "operator": "NotIn", "values": ["x"]}]}, True),
        ({"matchExpressions": [{"key": "app", "operator": "Exists"}]}, True),
        ({"matchExpressions": [{"key": "app", "operator": "DoesNotExist"}]}, False),
    ],
)
def test_budget_selector_matches_pods(selector, covers):
    (budget,) = parse_list(budgets(selector, disruptionsAllowed=1, currentHealthy=3), Budget)
    assert budget.covers("default", {"app": "web"}) is covers
    assert not budget.covers("other", {"app": "web"})
    assert (budget.status.disruptions_allowed, budget.status.current_healthy) == (1, 3)


def test_an_operator_that_kubernetes_does_not_know_is_refused():
    with pytest.raises(ParseError):
        parse_list(budgets({"matchExpressions": [{"key": "a", "operator": "Gt"}]}), Budget)


CONTROLLERS = items(
    [
        {
            "metadata": {
                "name": "web",
                "namespace": "default",
                "uid": "rs",
                "generation": 3,
                "ownerReferences": [
                    {"kind": "Deployment", "name": "web", "uid": "d", "controller": True}
                ],
            },
            "spec": {"replicas": 2},
            "status": {"observedGeneration": 2},
        }
    ]
)


def test_controller_status_is_parsed():
    (controller,) = parse_list(CONTROLLERS, ReplicaSet)
    assert (controller.desired, controller.status.ready_replicas) == (2, 0)
    assert not controller.is_status_current
    assert controller.controller == OwnerReference("Deployment", "web", "d", controller=True)
    wrong_kind = CONTROLLERS.replace('"metadata"', '"kind": "StatefulSet", "metadata"', 1)
    with pytest.raises(ParseError):
        parse_list(wrong_kind, ReplicaSet)


def test_controller_and_emptydir_volumes_of_a_pod_are_parsed():
    item = pod_object("a", "n", spec={"volumes": [{"name": "t", "emptyDir": {}}, {"name": "s"}]})
    owners = [{"kind": "A", "name": "a", "uid": "1"}]
    owners.append({"kind": "B", "name": "b", "uid": "2", "controller": True})
    item["metadata"]["ownerReferences"] = owners
    (pod,) = parse_pods(items([item])).pods
    assert pod.controller == OwnerReference("B", "b", "2", controller=True)
    assert pod.empty_dir_volumes == ("t",)
    assert POD.controller is None
