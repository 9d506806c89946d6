"""Checks that the cluster survives with all agents of a batch down at once.

The checks count what would be left on the other nodes. So they give the same answer whether a
reserved agent is still untouched, is being drained or is down. A node that goes while others are
absent, for example because they are dead and skipped, forms a batch with those.

Every replicated workload and Longhorn volume must keep a replica elsewhere, disruption budgets must
hold, and the pods must fit on the other nodes. A StatefulSet, or all workloads of one operator's
resource, may have pods on only one agent of a batch, unless a PodDisruptionBudget allows more.
"""

import re
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Final

from rke2_acceptance.cluster.queries.findings import Finding, Hint
from rke2_acceptance.cluster.queries.kube import objects
from rke2_acceptance.cluster.queries.kube.custom_resources import LonghornVolume
from rke2_acceptance.cluster.queries.kube.named_objects import read_list
from rke2_acceptance.cluster.queries.kube.pods import summarize_pods
from rke2_acceptance.cluster.queries.kube.scheduling import Scheduler
from rke2_acceptance.cluster.queries.kube.storage import LonghornReplica, PersistentVolume
from rke2_acceptance.cluster.queries.kube.workloads import Budgets
from rke2_acceptance.cluster.queries.requests import HttpResponse
from rke2_acceptance.common.messages.text import (
    count_and_name,
    format_count,
    format_first_names,
    sanitize,
)
from rke2_acceptance.operations.disruption.acceptances import find_acceptance, list_accepted_names
from rke2_acceptance.operations.roll_checks import preflight
from rke2_acceptance.operations.roll_checks.baseline import query_workloads, read_nodes, read_pods
from rke2_acceptance.operations.roll_checks.plans import find_drained_nodes
from rke2_acceptance.operations.roll_checks.workload_states import is_system_namespace
from rke2_acceptance.procedures.rolls.events import RollKind, RollSetting
from rke2_acceptance.procedures.rolls.rules import list_batch_mates, list_nodes_in_transition
lazy from rke2_acceptance.cluster.queries.findings import Findings
lazy from rke2_acceptance.cluster.queries.kube.model import Object, OwnerReference
lazy from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
lazy from rke2_acceptance.cluster.queries.kube.pod_model import PodObject
lazy from rke2_acceptance.cluster.queries.kube.workloads import Budget, Workload
lazy from rke2_acceptance.cluster.queries.query import Query
lazy from rke2_acceptance.operations.roll_checks.context import RollContext

_SAVED_PODS: Final = "ready_pods"
"""The key of the fact that says how many Ready pods of each owner an agent had when reserved."""
_STATELESS_KINDS: Final = frozenset({"Deployment", "ReplicaSet", "ReplicationController"})
_SERVING_DAEMON_SET: Final = re.compile(r"ingress|traefik|coredns")
"""Unlike other DaemonSets, these serve the whole cluster, sometimes from only a few nodes."""
_MAX_LISTED: Final = 5
_MAX_NAME_LENGTH: Final = 320


@dataclass(slots=True)
class _PodGroup:
    """The pods of one workload, or of all workloads that belong to one resource of an operator.

    Attributes:
        one_at_a_time: Whether its pods may be members of a quorum or keep data, so that only a
            budget can say that more than one may be down.
        desired: How many pods it should have, or 0 if only its operator knows.
    """

    one_at_a_time: bool
    desired: int = 0
    pods: list[PodObject] = field(default_factory=list)


@dataclass(frozen=True, slots=True)
class Placement:
    """Where the cluster's pods and volume replicas are, read once for any number of batches.

    Attributes:
        groups: The pods by their owner, such as `StatefulSet namespace/name`.
        budgets: The pods that each PodDisruptionBudget covers, except those of DaemonSets.
        volumes: For each replicated volume, whether the replica on each node is healthy.
    """

    nodes: Mapping[str, RegisteredNode]
    pods: Sequence[PodObject]
    groups: Mapping[str, _PodGroup]
    budgets: Mapping[Budget, Sequence[PodObject]]
    volumes: Mapping[str, Mapping[str, bool]]
    scheduler: Scheduler


def read_placement(roll: RollContext) -> Query[Placement]:
    """Query everything that a batch is judged by."""
    nodes, pods, workloads, budgets, volumes, persistent_volumes = yield (
        read_nodes(roll),
        read_pods(roll),
        query_workloads(roll),
        roll.query(Budgets).all_budgets.subquery(),
        _read_volumes(roll),
        preflight.read_persistent_volumes(roll),
    )
    return build_placement(
        nodes, pods, workloads, budgets, volumes, persistent_volumes=persistent_volumes
    )


def build_placement(
    nodes: Mapping[str, RegisteredNode],
    pods: Sequence[PodObject],
    workloads: Mapping[str, Workload],
    budgets: Iterable[Budget],
    volumes: Mapping[str, Mapping[str, bool]],
    *,
    persistent_volumes: Iterable[PersistentVolume] = (),
) -> Placement:
    """Return the placement of these objects, with the pods sorted by owner and by budget."""
    by_namespace: dict[str, list[PodObject]] = {}
    for pod in pods:
        if pod.is_evicted_by_drain:
            by_namespace.setdefault(pod.namespace, []).append(pod)
    covered = {
        budget: [
            pod
            for pod in by_namespace.get(budget.namespace, ())
            if budget.covers(pod.namespace, pod.metadata.labels)
        ]
        for budget in budgets
    }
    scheduler = Scheduler(nodes, summarize_pods(pods), persistent_volumes)
    return Placement(nodes, pods, _group_pods(pods, workloads), covered, volumes, scheduler)


def _read_volumes(roll: RollContext) -> Query[dict[str, dict[str, bool]]]:
    """Query the replicas of each Longhorn volume, if the cluster has Longhorn."""
    result = yield objects.build_list_request(roll.cluster, LonghornVolume.path)
    if isinstance(result, HttpResponse) and result.status == 404:
        return {}
    volumes: dict[str, dict[str, bool]] = {name: {} for name in read_list(result, LonghornVolume)}
    result = yield objects.build_list_request(roll.cluster, LonghornReplica.path)
    if isinstance(result, HttpResponse) and result.status == 404:
        return volumes
    for replica in read_list(result, LonghornReplica).values():
        if (by_node := volumes.get(f"{replica.namespace}/{replica.spec.volume_name}")) is not None:
            node = replica.spec.node_id
            by_node[node] = by_node.get(node, False) or replica.is_healthy
    return volumes


def _group_pods(
    pods: Iterable[PodObject], workloads: Mapping[str, Workload]
) -> dict[str, _PodGroup]:
    """Return the long-running pods by their workload, and also by the operator that owns it."""
    groups: dict[str, _PodGroup] = {}

    def add(pod: PodObject, key: str, *, one_at_a_time: bool, desired: int = 0) -> None:
        key = sanitize(key, _MAX_NAME_LENGTH)
        groups.setdefault(key, _PodGroup(one_at_a_time, desired)).pods.append(pod)

    for pod in pods:
        owner = _get_owner(pod)
        if owner is None or owner.kind in {"Node", "Job"} or pod.spec.restart_policy != "Always":
            continue
        key = f"{owner.kind} {pod.namespace}/{owner.name}"
        if owner.kind == "DaemonSet":
            if _SERVING_DAEMON_SET.search(owner.name):
                add(pod, key, one_at_a_time=False)
            continue
        deployment = f"Deployment {pod.namespace}/{owner.name.rpartition('-')[0]}"
        if owner.kind == "ReplicaSet" and deployment in workloads:
            key = deployment
        workload = workloads.get(key)
        desired = workload.desired if workload else 0
        add(pod, key, one_at_a_time=owner.kind not in _STATELESS_KINDS, desired=desired)
        # Rook, for example, runs each member of Ceph's quorum as a Deployment with one replica.
        if workload and (operator := _get_owner(workload)):
            add(pod, f"{operator.kind} {pod.namespace}/{operator.name}", one_at_a_time=True)
    return groups


def _get_owner(item: Object) -> OwnerReference | None:
    """Return the object's controller or, because some operators mark none, its first owner."""
    return item.controller or next(iter(item.metadata.owner_references), None)


def _is_ready(pod: PodObject) -> bool:
    """Return whether the pod is Ready and is not being deleted."""
    return not pod.deleting and pod.status.find("Ready", "True") is not None


def check_batch(roll: RollContext) -> Query[Findings]:
    """Return the reasons why the step's agent may not join the reserved ones.

    It also saves what runs on the agent, because a drain removes that from the API.
    """
    placement = yield from read_placement(roll)
    roll.saved.update(summarize_agent(placement, roll.node.name))
    return explain_misfit(roll, placement, roll.node.name)


def summarize_agent(placement: Placement, name: str) -> dict[str, dict[str, int]]:
    """Return the facts that an agent's reservation keeps for judging the agents that join it."""
    counts = {
        key: count
        for key, group in placement.groups.items()
        if group.one_at_a_time or max(group.desired, len(group.pods)) > 1
        if (count := sum(pod.spec.node_name == name and _is_ready(pod) for pod in group.pods))
    }
    return {_SAVED_PODS: counts}


def explain_misfit(roll: RollContext, placement: Placement, name: str) -> Findings:
    """Return the first kind of reason why this agent may not go beside the reserved ones."""
    if not (mates := list_batch_mates(roll.state, name)):
        return ()
    batch = _Batch(roll, placement, [*mates, name])
    checks = (
        batch.check_access,
        batch.check_replicas,
        batch.check_budgets,
        batch.check_volumes,
        batch.check_room,
    )
    for check in checks:
        if findings := tuple(check()):
            return findings
    return ()


def check_with_absent_nodes(roll: RollContext) -> Query[Findings]:
    """Return what would break if the step's node went down beside the nodes that are absent."""
    name = roll.node.name
    changing = list_nodes_in_transition(roll.state)
    # Nothing may prevent the repair of a node that has begun.
    if name in changing:
        return ()
    nodes = yield from read_nodes(roll)
    others = {*roll.state.skipped, *(node.name for node in roll.cluster.nodes)} - {name, *changing}
    down = {other for other in others if other not in nodes or not nodes[other].is_ready}
    drained = {other for other in roll.state.skipped.keys() - down if nodes[other].unschedulable}
    roll.record_observed(
        f"Among the other nodes that the roll is not changing, the API reports "
        f"{count_and_name(down | drained, 'node')} as down or as skipped and cordoned.",
        "next.redundancy",
    )
    if not down and not drained:
        return ()
    placement = _select_weakened((yield from read_placement(roll)), name, down)
    names = [name, *changing, *sorted(down | drained)]
    batch = _Batch(roll, placement, names, counts_unscheduled=True)
    stops_host = roll.state.kind in {RollKind.REBOOT, RollKind.REPLACE}
    stops_pods = stops_host or name in (yield from find_drained_nodes(roll))
    # A Deployment and a StatefulSet can have the same name, and then the stricter rule applies.
    stateful = {
        key.partition(" ")[2] for key, group in placement.groups.items() if group.one_at_a_time
    }
    findings = []
    replicas = tuple(batch.check_replicas())
    for finding in (*replicas, *batch.check_budgets()):
        is_add_on = is_system_namespace(finding.where.partition("/")[0])
        is_stateless = finding in replicas and finding.where not in stateful
        # Pods keep running while only RKE2 restarts, so that risk is taken where no data is kept.
        if not stops_pods and (is_add_on or is_stateless):
            roll.warn(finding.observed)
        else:
            findings.append(finding)
    return (*findings, *batch.check_volumes())


def _select_weakened(placement: Placement, name: str, down: Collection[str]) -> Placement:
    """Return the workloads, budgets and volumes that rely on a node, and already lack a replica.

    The others lose no more than they would if the node went alone in a complete cluster.
    """

    def select(pods: Iterable[PodObject]) -> list[PodObject]:
        current = [pod for pod in pods if not _is_replaced(pod)]
        relies_on_node = any(pod.spec.node_name == name and _is_ready(pod) for pod in current)
        lacks_pod = any(not pod.spec.node_name or pod.spec.node_name in down for pod in current)
        return current if relies_on_node and lacks_pod else []

    return replace(
        placement,
        groups={
            key: replace(group, pods=select(group.pods)) for key, group in placement.groups.items()
        },
        budgets={budget: select(pods) for budget, pods in placement.budgets.items()},
        volumes={
            volume: by_node
            for volume, by_node in placement.volumes.items()
            if name in by_node and not by_node.keys().isdisjoint(down)
        },
    )


def _is_replaced(pod: PodObject) -> bool:
    """Return whether the pod is being deleted, and its owner does not wait for it to be gone."""
    owner = _get_owner(pod)
    return pod.deleting and owner is not None and owner.kind in _STATELESS_KINDS


def check_no_custom_checks(roll: RollContext) -> Findings:
    """Return a finding, for the operator to accept, if a roll with batches has custom checks."""
    if not roll.state.settings.get(RollSetting.CHECKS):
        return ()
    finding = Finding(
        f"up to {roll.state.parallel} agents may go at once, but your own checks cannot see "
        "which nodes are about to go down",
        details=["a check such as `Ceph is HEALTH_OK` passes for every agent of the same batch"],
        hint=Hint("to change one node at a time, use --parallel=1"),
    )
    return (finding,)


class _Batch:
    """The nodes that would be down at once.

    With `counts_unscheduled`, a pod without a node is taken to be lost with them, because nobody
    has recorded what ran on a node that died.
    """

    def __init__(
        self,
        roll: RollContext,
        placement: Placement,
        names: Sequence[str],
        *,
        counts_unscheduled: bool = False,
    ) -> None:
        self._roll = roll
        self._counts_unscheduled = counts_unscheduled
        self._placement = placement
        self._names = frozenset(names)
        unready = {name for name, node in placement.nodes.items() if not node.is_ready}
        self._down = self._names | unready
        self._all_down = f"with {format_first_names(names, _MAX_LISTED)} down at once"
        self._saved_pods: dict[str, Mapping[str, int]] = {}
        for name in names:
            if (progress := roll.state.nodes.get(name)) and (reservation := progress.reservation):
                saved = reservation.data.get("facts", {}).get(_SAVED_PODS)
                self._saved_pods[name] = self._count_unscheduled_pods() if saved is None else saved

    def _count_unscheduled_pods(self) -> dict[str, int]:
        """Return what may have been evicted from an agent that was reserved to go alone."""
        return {
            key: count
            for key, group in self._placement.groups.items()
            if (count := sum(not pod.spec.node_name for pod in group.pods))
        }

    def check_access(self) -> Iterator[Finding]:
        """Yield a finding for each agent without which the suite cannot check the others."""
        for name in sorted(self._names):
            if name == self._roll.cluster.admin_host or preflight.list_hosts_behind(
                self._roll, name
            ):
                yield Finding(
                    f"{name} goes alone, because the suite reaches the cluster through it"
                )

    def check_replicas(self) -> Iterator[Finding]:
        """Yield a finding for each workload or operator that would lose too many pods."""
        for key, group in self._placement.groups.items():
            inside = self._list_inside(group.pods)
            # A pod that was evicted from a reserved agent may not have come back yet.
            ready = Counter(pod.spec.node_name for pod in inside if _is_ready(pod))
            saved = Counter({name: pods.get(key, 0) for name, pods in self._saved_pods.items()})
            lost = (ready | saved).total()
            if not inside or not lost:
                continue
            where = key.partition(" ")[2]
            has_several = max(group.desired, len(group.pods), lost) > 1
            if has_several and not self._count_survivors(group.pods):
                yield Finding(f"{key} would have no Ready pod {self._all_down}", where=where)
                continue
            held = (Counter(pod.spec.node_name for pod in inside) | saved).total()
            if group.one_at_a_time and held > 1 and not self._has_budget_for(inside, held):
                yield Finding(
                    f"{key} would lose {held} pods {self._all_down}",
                    where=where,
                    expected="expected at most 1, unless a PodDisruptionBudget allows more",
                )

    def _has_budget_for(self, pods: Collection[PodObject], count: int) -> bool:
        """Return whether one budget covers all these pods, and lets that many be down."""
        return any(
            set(pods) <= set(covered)
            and (budget.status.expected_pods or len(covered)) - budget.status.desired_healthy
            >= count
            for budget, covered in self._placement.budgets.items()
        )

    def check_budgets(self) -> Iterator[Finding]:
        """Yield a finding for each PodDisruptionBudget that the batch would break."""
        for budget, covered in self._placement.budgets.items():
            inside = [pod for pod in self._list_inside(covered) if _is_ready(pod)]
            survivors = self._count_survivors(covered)
            status = budget.status
            # The status may be a few seconds old, so it can only make the answer stricter.
            is_kept = (
                survivors >= status.desired_healthy and len(inside) <= status.disruptions_allowed
            )
            if not inside or is_kept:
                continue
            name = sanitize(str(budget), _MAX_NAME_LENGTH)
            # Longhorn has a budget for each node that is zero by design. A batch adds nothing.
            is_on_one_node = len({pod.spec.node_name for pod in covered}) == 1
            if not (is_on_one_node and self._is_accepted("budgets", name)):
                yield Finding(
                    f"the PodDisruptionBudget {name} would lose "
                    f"{format_count(len(inside), 'pod')} {self._all_down}",
                    where=name,
                    expected=f"but it allows {status.disruptions_allowed}",
                    details=[budget.format_counts()],
                )

    def check_volumes(self) -> Iterator[Finding]:
        """Yield a finding for each replicated volume that would lose its last healthy replica."""
        for name, by_node in self._placement.volumes.items():
            # A volume with one replica is down with its node, whether that goes alone or not.
            is_affected = len(by_node) > 1 and not self._names.isdisjoint(by_node)
            if not by_node:
                yield Finding(f"the replicas of the Longhorn volume {name} are unknown", where=name)
            elif is_affected and not any(by_node[node] for node in by_node.keys() - self._down):
                observed = f"the Longhorn volume {name} would have no healthy replica"
                yield Finding(f"{observed} {self._all_down}", where=name)

    def check_room(self) -> Iterator[Finding]:
        """Yield a finding if the pods of the batch would not all fit on the other nodes."""
        scheduler = self._placement.scheduler
        evicted = {
            pod
            for key, group in self._placement.groups.items()
            if any(key in pods for pods in self._saved_pods.values())
            for pod in group.pods
            if not pod.spec.node_name
        }
        leaving = summarize_pods(
            pod
            for pod in (*self._list_inside(self._placement.pods), *evicted)
            if pod.is_evicted_by_drain and pod.metadata.owner_references
            if not self._is_accepted("room", pod.spec.node_name)
        )
        # A pod that is tied to its node is down with it, whether that goes alone or not.
        moving = [pod for pod in leaving if not scheduler.is_tied_to_node(pod)]
        if problems := [str(pod) for pod in scheduler.place(moving, without=self._names)]:
            observed = f"there is no room for {format_count(len(problems), 'pod')} {self._all_down}"
            yield Finding(observed, details=problems[:_MAX_LISTED])

    def _list_inside(self, pods: Iterable[PodObject]) -> list[PodObject]:
        """Return those of the pods that are on the nodes of the batch."""
        return [
            pod
            for pod in pods
            if pod.spec.node_name in self._names
            or (self._counts_unscheduled and not pod.spec.node_name)
        ]

    def _count_survivors(self, pods: Iterable[PodObject]) -> int:
        """Return how many of the pods are Ready on other nodes that are Ready themselves."""
        return sum(pod.spec.node_name not in self._down and _is_ready(pod) for pod in pods)

    def _is_accepted(self, gate: str, location: str) -> bool:
        """Return whether the operator has accepted this problem for a node that goes alone."""
        names = list_accepted_names(f"next.{gate}")
        return find_acceptance(self._roll.state.accepted, names, [location]) is not None
