"""Checks that the nodes can be drained: budgets allow it, and their pods fit elsewhere."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rke2_acceptance.inventory.text import format_count, format_first_names, sanitize
from rke2_acceptance.queries.findings import Finding, Fix
from rke2_acceptance.queries.kube.model import parse_quantity
from rke2_acceptance.queries.kube.workloads import Budgets
from rke2_acceptance.roll_checks.workloads import read_nodes, read_pods

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from rke2_acceptance.queries.findings import Findings
    from rke2_acceptance.queries.kube.nodes import RegisteredNode
    from rke2_acceptance.queries.kube.pod_model import PodObject
    from rke2_acceptance.queries.kube.workloads import Budget
    from rke2_acceptance.queries.query import Query
    from rke2_acceptance.roll_checks.context import RollContext

_RESOURCES: Final = ("memory", "cpu", "pods")
_MAX_LISTED: Final = 5
_MAX_NAME_LENGTH: Final = 320


def check_budgets(roll: RollContext) -> Query[Findings]:
    """Return a finding for each PodDisruptionBudget that would block a drain.

    In a rolling step, this concerns the node that is about to go, and otherwise all of the roll's.
    """
    current = roll.current_node.name if roll.current_node else None
    budgets, pods = yield roll.query(Budgets).all_budgets.subquery(), read_pods(roll, current)
    blocked: dict[tuple[Budget, str], set[str]] = {}
    for pod in pods:
        # The API evicts a pending pod without consulting any budget.
        is_subject = pod.is_evicted_by_drain and pod.status.phase != "Pending"
        if is_subject and pod.spec.node_name in roll.state.nodes:
            for reason in _explain_blocked_eviction(pod, budgets):
                blocked.setdefault(reason, set()).add(pod.spec.node_name)
    return tuple(
        Finding(
            f"the PodDisruptionBudget {_format_name(budget)} {problem}",
            where=_format_name(budget),
            details=[
                f"it blocks the drain of {format_first_names(sorted(nodes), _MAX_LISTED)}",
                budget.format_counts(),
            ],
            hint=Fix(
                "ask its owner to add a replica or to change the budget: "
                + budget.metadata.kubectl("describe", "pdb")
            ),
        )
        for (budget, problem), nodes in blocked.items()
    )


def _explain_blocked_eviction(
    pod: PodObject, budgets: Sequence[Budget]
) -> Iterator[tuple[Budget, str]]:
    """Yield each budget for which the API would refuse to evict the pod, with the reason."""
    covering = [budget for budget in budgets if budget.covers(pod.namespace, pod.metadata.labels)]
    for budget in covering:
        # An unready pod may be evicted as long as the budget has enough healthy ones.
        has_enough = budget.status.current_healthy >= budget.status.desired_healthy > 0
        is_exempt = has_enough and not pod.status.find("Ready", "True")
        if len(covering) > 1:
            yield budget, "shares a pod with another budget, and the API evicts no such pod"
        elif budget.status.disruptions_allowed <= 0 and not is_exempt:
            yield budget, "allows zero disruptions"


def check_room(roll: RollContext) -> Query[Findings]:
    """Return a finding for each node of the roll whose pods would not fit on the other nodes."""
    nodes, pods = yield read_nodes(roll), read_pods(roll)
    free = {
        name: {key: parse_quantity(node.status.allocatable.get(key, 0)) for key in _RESOURCES}
        for name, node in nodes.items()
        if node.is_ready and not node.spec.unschedulable
    }
    moving: dict[str, list[PodObject]] = {name: [] for name in roll.state.nodes}
    for pod in pods:
        if (name := pod.spec.node_name) in free:
            _subtract_requests(free[name], pod)
        # Nothing recreates a pod without an owner, and the pods of a dead node are already down.
        is_recreated = pod.is_evicted_by_drain and pod.metadata.owner_references
        if is_recreated and name in moving and name in nodes and nodes[name].is_ready:
            moving[name].append(pod)
    findings = []
    for name, evicted in moving.items():
        elsewhere = {other: dict(resources) for other, resources in free.items() if other != name}
        if problems := list(_place_pods(evicted, nodes, elsewhere)):
            finding = Finding(
                f"there is no room elsewhere for {format_count(len(problems), 'pod')} of {name}",
                where=name,
                details=problems[:_MAX_LISTED],
                hint=Fix("make room for them, or accept that they are down while it is drained"),
            )
            findings.append(finding)
    return tuple(findings)


def _place_pods(
    pods: Sequence[PodObject],
    nodes: Mapping[str, RegisteredNode],
    free: Mapping[str, dict[str, float]],
) -> Iterator[str]:
    """Put each pod on the first node with room, largest first, and describe those left over."""
    for pod in sorted(pods, key=lambda pod: list(map(pod.get_request, _RESOURCES)), reverse=True):
        requests = {key: amount for key in _RESOURCES if (amount := pod.get_request(key))}
        problem = "no other available node matches its selector, affinity and tolerations"
        for name in (name for name in free if pod.can_run_on(nodes[name])):
            if not (short := [key for key in requests if requests[key] > free[name][key]]):
                _subtract_requests(free[name], pod)
                break
            problem = f"the other nodes that could run it have too few free resources ({short[0]})"
        else:
            yield f"{_format_name(pod)}: {problem}"


def _subtract_requests(available: dict[str, float], pod: PodObject) -> None:
    """Reduce a node's free resources by what the pod requests."""
    for key in available:
        available[key] -= pod.get_request(key)


def _format_name(name: Budget | PodObject) -> str:
    """Return `namespace/name` in a form that is safe to print."""
    return sanitize(str(name), _MAX_NAME_LENGTH)
