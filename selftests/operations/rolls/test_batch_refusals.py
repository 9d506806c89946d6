"""The conditions under which several nodes may be down at once, each tested without a lab.

The second agent is reserved, and the third one asks to go.
"""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from rke2_acceptance.cluster.queries.json_models import convert_json
from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
from rke2_acceptance.cluster.queries.kube.pod_model import PodObject
from rke2_acceptance.cluster.queries.kube.storage import LonghornReplica
from rke2_acceptance.cluster.queries.kube.workloads import Budget, Deployment
from rke2_acceptance.cluster.queries.requests import HttpResponse
from rke2_acceptance.operations.roll_checks import batch
from rke2_acceptance.procedures.rolls.events import EventType
from selftests.operations.rolls.test_gate_refusals import (
    answer_with,
    assert_refusal,
    build_context,
    decide,
    run_check,
)
from selftests.operations.rolls.test_skips import AGENTS, CLUSTER, skip
from selftests.procedures.rolls.test_rule_refusals import A1, A2, A3, A4, reserved
from selftests.procedures.rolls.test_store import NOW, build_event

UNSCHEDULED = ""
NO_READY_POD = "would have no Ready pod"
TWO_PODS = "would lose 2 pods"
BUDGET = "the PodDisruptionBudget"
NO_REPLICA = "would have no healthy replica"
NO_ROOM = "there is no room"


def build_conditions(is_ready):
    return [{"type": "Ready", "status": str(is_ready)}]


def build_nodes(down=(), cordoned=()):
    """Return the registered nodes. Each agent has 10 GiB of memory, and the servers have none."""
    nodes = {}
    for node in CLUSTER.nodes:
        allocatable = {"memory": "10Gi" if node.name in AGENTS else "0", "pods": "110"}
        conditions = build_conditions(node.name not in down)
        fields = {
            "metadata": {"name": node.name},
            "spec": {"unschedulable": node.name in cordoned},
            "status": {"allocatable": allocatable, "conditions": conditions},
        }
        nodes[node.name] = convert_json(fields, RegisteredNode)
    return nodes


def build_pods(
    *nodes, kind="ReplicaSet", name="web", namespace="shop", state="ready", memory="1Mi"
):
    """Return a pod of one owner on each of these nodes."""
    pods = []
    for index, node in enumerate(nodes):
        metadata = {
            "name": f"{name}-{state}-{index}",
            "namespace": namespace,
            "labels": {"app": name},
            "ownerReferences": [{"kind": kind, "name": name, "controller": True}],
            "deletionTimestamp": NOW.isoformat() if state == "deleting" else None,
        }
        spec = {"nodeName": node, "containers": [{"resources": {"requests": {"memory": memory}}}]}
        conditions = build_conditions(bool(node) and state != "unready")
        status = {"phase": "Running", "conditions": conditions}
        pods.append(convert_json({"metadata": metadata, "spec": spec, "status": status}, PodObject))
    return pods


def build_members(*nodes, **options):
    return build_pods(*nodes, kind="StatefulSet", **options)


def build_budget(expected, required, name="web"):
    status = {
        "expectedPods": expected,
        "desiredHealthy": required,
        "disruptionsAllowed": expected - required,
    }
    fields = {
        "metadata": {"name": name, "namespace": "shop"},
        "spec": {"selector": {"matchLabels": {"app": name}}},
        "status": status,
    }
    return convert_json(fields, Budget)


def build_deployment(name, *, replicas=1, operator=None):
    owners = [{"kind": operator, "name": "main"}] if operator else []
    metadata = {"name": name, "namespace": "shop", "ownerReferences": owners}
    return convert_json({"metadata": metadata, "spec": {"replicas": replicas}}, Deployment)


def place(pods=(), *, budget=None, replicas=None, deployments=(), down=(), cordoned=()):
    """Return a placement. `replicas` says whether a volume's replica on each node is healthy."""
    return batch.build_placement(
        build_nodes(down, cordoned),
        pods,
        {f"Deployment {deployment}": deployment for deployment in deployments},
        [budget] if budget else [],
        {} if replicas is None else {"longhorn/data": replicas},
    )


def reserve(placement):
    """Return the event that reserves the second agent while the cluster has this placement."""
    return build_event(EventType.RESERVED, A2, facts=batch.summarize_agent(placement, A2))


def explain_misfit(placement, reservation=None, **options):
    context = build_context(A3, [reservation or reserve(placement)], **options)
    return "\n".join(batch.explain_misfit(context, placement, A3))


BATCHES = {
    "a replica is left": (place(build_pods(A2, A3, A4)), ""),
    "every replica": (place(build_pods(A2, A3)), NO_READY_POD),
    "every replica on the joining agent": (place(build_pods(A3, A3)), NO_READY_POD),
    "the last replica's node is down": (place(build_pods(A2, A3, A4), down=[A4]), NO_READY_POD),
    "the last replica is not Ready": (
        place(build_pods(A3) + build_pods(A4, state="unready")),
        NO_READY_POD,
    ),
    "the last replica is being deleted": (
        place(build_pods(A3) + build_pods(A4, state="deleting")),
        NO_READY_POD,
    ),
    "the other replica was never created": (
        place(build_pods(A3, name="web-1"), deployments=[build_deployment("web", replicas=2)]),
        f"Deployment shop/web {NO_READY_POD}",
    ),
    "a single replica": (place(build_pods(A3)), ""),
    "an application that is already down": (place(build_pods(A2, A3, state="unready")), ""),
    "a Job": (place(build_pods(A2, A3, kind="Job")), ""),
    "a DaemonSet": (place(build_pods(A2, A3, kind="DaemonSet")), ""),
    **{
        f"every pod of {name}": (
            place(build_pods(A2, A3, kind="DaemonSet", name=name)),
            NO_READY_POD,
        )
        for name in ("rke2-ingress-nginx", "rke2-traefik", "rke2-coredns")
    },
    "one member": (place(build_members(A1, A3, A4)), ""),
    "two members": (place(build_members(A2, A3, A4)), TWO_PODS),
    "two members, of which one is not Ready": (
        place(build_members(A2, A4) + build_members(A3, state="unready")),
        TWO_PODS,
    ),
    "two pods of an operator": (place(build_pods(A2, A3, A4, kind="Cluster")), TWO_PODS),
    "two Deployments of an operator": (
        place(
            [pod for node in (A2, A3, A4) for pod in build_pods(node, name=f"{node}-1")],
            deployments=[build_deployment(node, operator="Ceph") for node in (A2, A3, A4)],
        ),
        f"Ceph shop/main {TWO_PODS}",
    ),
    "a budget allows two members": (place(build_members(*AGENTS), budget=build_budget(4, 2)), ""),
    "a budget allows one member": (
        place(build_members(*AGENTS), budget=build_budget(4, 3)),
        f"StatefulSet shop/web {TWO_PODS}",
    ),
    "the budget of another application": (
        place(build_members(*AGENTS), budget=build_budget(4, 2, "other")),
        TWO_PODS,
    ),
    "only the pods of a budget forbid it": (
        place(build_pods(A1, A3, A4), budget=build_budget(3, 2), down=[A4]),
        BUDGET,
    ),
    "only the status of a budget forbids it": (
        place(build_pods(A1, A3, A4), budget=build_budget(2, 2)),
        BUDGET,
    ),
    "a used-up budget of other nodes": (place(build_pods(A1, A4), budget=build_budget(2, 2)), ""),
    "a volume keeps a replica": (place(replicas={A2: True, A3: True, A4: True}), ""),
    "a volume with one replica": (place(replicas={A3: True}), ""),
    "every replica of a volume": (place(replicas={A2: True, A3: True}), NO_REPLICA),
    "a volume's last replica is unhealthy": (place(replicas={A3: True, A4: False}), NO_REPLICA),
    "a volume's last node is down": (place(replicas={A3: True, A4: True}, down=[A4]), NO_REPLICA),
    "a volume without known replicas": (place(replicas={}), "are unknown"),
    "room for both agents": (place(build_pods(A2, A3, kind="Job", memory="6Gi")), ""),
    "room for one agent": (place(build_pods(A2, A3, A4, memory="6Gi")), NO_ROOM),
}


@pytest.mark.parametrize(("placement", "expected"), BATCHES.values(), ids=BATCHES)
def test_an_agent_joins_a_batch_only_if_the_cluster_can_spare_both(placement, expected):
    assert_refusal(explain_misfit(placement), expected)


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        (build_members(A2, A3, A4), build_members(A3, A4), TWO_PODS),
        (build_members(A2), build_members(A3, A4), TWO_PODS),
        (build_pods(A2, A3), build_pods(A3), NO_READY_POD),
        (
            build_pods(A2, A3, A4, memory="6Gi"),
            build_pods(UNSCHEDULED, A3, A4, memory="6Gi"),
            NO_ROOM,
        ),
    ],
)
def test_a_pod_that_was_evicted_from_the_reserved_agent_still_counts(before, after, expected):
    assert expected in explain_misfit(place(after), reserve(place(before)))


def test_a_budget_that_covers_only_some_of_the_lost_members_allows_nothing():
    uncovered, *covered = build_members(A2, A3, A1, A4)
    uncovered.metadata.labels.clear()
    assert TWO_PODS in explain_misfit(place([uncovered, *covered], budget=build_budget(3, 1)))


def test_an_unscheduled_pod_counts_if_the_reservation_does_not_list_the_agent_s_pods():
    placement = place(build_members(UNSCHEDULED, A3, A4))
    assert explain_misfit(placement) == ""
    assert TWO_PODS in explain_misfit(placement, *reserved(A2))


@pytest.mark.parametrize("name", [A2, A3])
def test_an_agent_through_which_the_cluster_is_reached_goes_alone(monkeypatch, name):
    expected = f"{name} goes alone"
    assert expected in explain_misfit(place(), cluster=replace(CLUSTER, entry_node=name))
    monkeypatch.setattr(batch.preflight, "list_hosts_behind", lambda _, host: [A4] * (host == name))
    assert expected in explain_misfit(place())


@pytest.mark.parametrize(
    ("nodes", "accepted", "expected"),
    [
        ([A3], {}, BUDGET),
        ([A3], {"before.budgets=shop/other": "by design"}, BUDGET),
        ([A3], {"before.room": "by design"}, BUDGET),
        ([A3], {"before.budgets=shop/web": "by design"}, ""),
        ([A3], {"next.budgets=shop/web": "by design"}, ""),
        ([A3, A4], {"before.budgets=shop/web": "by design"}, BUDGET),
    ],
)
def test_an_accepted_budget_allows_a_batch_only_if_it_covers_one_node(nodes, accepted, expected):
    placement = place(build_pods(*nodes), budget=build_budget(len(nodes), len(nodes)))
    assert_refusal(explain_misfit(placement, accepted=accepted), expected)


@pytest.mark.parametrize(
    ("entry", "expected"),
    [
        ("before.room", ""),
        (f"next.room={A3}", ""),
        (f"next.room={A4}", NO_ROOM),
        ("before.budgets", NO_ROOM),
    ],
)
def test_a_lack_of_room_is_excused_only_by_its_own_acceptance(entry, expected):
    placement = place(build_pods(A2, A3, A4, memory="6Gi"))
    assert_refusal(explain_misfit(placement, accepted={entry: "it is known"}), expected)


def test_the_gate_refuses_a_misfit_and_saves_the_agent_s_ready_pods(monkeypatch):
    placement = place(build_pods(A2, A3))
    monkeypatch.setattr(batch, "read_placement", lambda _: answer_with(placement))
    context = build_context(A3, reserved(A2))
    assert NO_READY_POD in decide(batch.check_batch(context), None)
    assert context.saved == {"ready_pods": {"ReplicaSet shop/web": 1}}


@pytest.mark.parametrize(
    ("status", "expected"), [(200, {A1: True, A2: False, A3: False}), (404, {})]
)
def test_a_replica_counts_only_if_it_is_known_to_have_all_data(monkeypatch, status, expected):
    states = {A1: {"healthyAt": "then"}, A2: {}, A3: {"healthyAt": "then", "failedAt": "later"}}
    replicas = {}
    for node, state in states.items():
        fields = {
            "metadata": {"name": node, "namespace": "longhorn"},
            "spec": {"volumeName": "data", "nodeID": node, **state},
        }
        replicas[node] = convert_json(fields, LonghornReplica)
    lists = iter([{"longhorn/data": SimpleNamespace()}, replicas])
    monkeypatch.setattr(batch, "read_list", lambda *_: next(lists))
    responses = [HttpResponse(None, code, b"", NOW, 0) for code in (200, status)]
    volumes = run_check(batch._read_volumes(build_context()), *responses)
    assert volumes == {"longhorn/data": expected}


def explain_absence(monkeypatch, placement, events=(), *, is_drained=False, **options):
    """Return why the third agent may not go beside the nodes that are absent."""
    drained = [A3] if is_drained else []
    monkeypatch.setattr(batch, "read_nodes", lambda _: answer_with(placement.nodes))
    monkeypatch.setattr(batch, "read_placement", lambda _: answer_with(placement))
    monkeypatch.setattr(batch, "find_drained_nodes", lambda _: answer_with(drained))
    monkeypatch.setattr(
        "rke2_acceptance.operations.roll_checks.context.RollContext.warn", lambda *_: None
    )
    context = build_context(A3, events, **options)
    return decide(batch.check_with_absent_nodes(context), None, None, None)


BESIDE_A_DEAD_AGENT = {
    "a member": ({"pods": build_members(A1, A3, A4)}, TWO_PODS),
    "an unscheduled member": ({"pods": build_members(A1, A3, UNSCHEDULED)}, TWO_PODS),
    "a member that is being deleted": (
        {"pods": build_members(A1, A3) + build_members(A4, state="deleting")},
        TWO_PODS,
    ),
    "a budget": ({"pods": build_pods(A1, A3, A4), "budget": build_budget(3, 2)}, BUDGET),
    "a volume": ({"replicas": {A3: True, A4: True}}, NO_REPLICA),
    "nothing on the dead agent": ({"pods": build_members(A1, A3, A3)}, ""),
    "nothing on the next agent": ({"pods": build_members(A1, A4, A4)}, ""),
}


@pytest.mark.parametrize("events", [[], [skip(A4)]], ids=["in the roll", "skipped"])
@pytest.mark.parametrize(
    ("objects", "expected"), BESIDE_A_DEAD_AGENT.values(), ids=BESIDE_A_DEAD_AGENT
)
def test_a_node_is_judged_together_with_one_that_is_down(monkeypatch, objects, expected, events):
    assert_refusal(explain_absence(monkeypatch, place(**objects, down=[A4]), events), expected)


def test_a_skipped_node_that_is_no_longer_registered_is_down(monkeypatch):
    placement = place(build_members(A1, A3, A4))
    del placement.nodes[A4]
    cluster = replace(CLUSTER, nodes=tuple(node for node in CLUSTER.nodes if node.name != A4))
    assert TWO_PODS in explain_absence(monkeypatch, placement, [skip(A4)], cluster=cluster)


@pytest.mark.parametrize(("cordoned", "expected"), [([], ""), ([A4], TWO_PODS)])
def test_a_skipped_node_that_was_drained_is_absent_too(monkeypatch, cordoned, expected):
    placement = place(build_members(A1, A3, UNSCHEDULED), cordoned=cordoned)
    assert_refusal(explain_absence(monkeypatch, placement, [skip(A4)]), expected)


def test_a_reserved_agent_does_not_make_up_for_an_absent_node(monkeypatch):
    placement = place(replicas={A2: True, A3: True, A4: True}, down=[A4])
    assert explain_absence(monkeypatch, placement) == ""
    assert NO_REPLICA in explain_absence(monkeypatch, placement, reserved(A2))


def test_an_absent_node_does_not_prevent_a_repair(monkeypatch):
    placement = place(build_members(A1, A3, A4), down=[A4])
    assert explain_absence(monkeypatch, placement, reserved(A3)) == ""


@pytest.mark.parametrize(
    ("options", "is_refused"),
    [
        ({}, False),
        ({"is_drained": True}, True),
        ({"kind": "reboot"}, True),
        ({"kind": "replace"}, True),
    ],
    ids=str,
)
@pytest.mark.parametrize(
    "pods",
    [build_pods(A3, A4), build_members(A3, A4, namespace="kube-system")],
    ids=["stateless", "add-on"],
)
def test_the_last_pod_stops_only_a_roll_that_would_stop_it(monkeypatch, pods, options, is_refused):
    refusal = explain_absence(monkeypatch, place(pods, down=[A4]), **options)
    assert_refusal(refusal, NO_READY_POD if is_refused else "")
