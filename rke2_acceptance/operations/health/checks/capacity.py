"""H33 and H36: the cluster has capacity to spare, and deleted namespaces disappear."""

from collections import Counter
from collections.abc import Iterator
from typing import Any, Final

from rke2_acceptance.cluster.queries.context import Measurement, node_cause
from rke2_acceptance.cluster.queries.findings import Finding, Level, Urgency
from rke2_acceptance.cluster.queries.kube.lists import get_nodes, get_objects, get_pods
from rke2_acceptance.cluster.queries.kube.model import Reference, parse_quantity
from rke2_acceptance.cluster.queries.kube.namespaces import NamespaceObject, ResourceQuota
from rke2_acceptance.cluster.queries.kube.scheduling import Scheduler, UnplacedPod
from rke2_acceptance.cluster.queries.kube.storage import PersistentVolume
from rke2_acceptance.cluster.queries.kube.workloads import Autoscaler, Budget
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import format_age, format_count, format_first_names
from rke2_acceptance.operations.diagnosis.causes import workload_cause
from rke2_acceptance.operations.health.api_findings import (
    build_object_finding,
    get_level_for_age,
    has_lasted,
    is_recent,
    needs_api,
    seconds_since,
)
lazy from rke2_acceptance.operations.health.context import HealthContext

_MAX_LISTED: Final = 5


@needs_api
def check_node_capacity(ctx: HealthContext) -> Iterator[Finding]:
    """Warn if a node is full of pods, or if the requests would not fit after losing a node."""
    nodes = get_nodes(ctx)
    all_pods = get_pods(ctx)
    # A speculative run only has to send the queries, and none of them depends on the pods.
    pods = [] if ctx.is_speculative else [pod for pod in all_pods if not pod.finished]
    counts = Counter(pod.node for pod in pods)
    for name, node in nodes.items():
        capacity = parse_quantity(node.status.allocatable.get("pods", 0))
        if capacity and 100 * counts[name] / capacity > ctx.limits.node_pods_percent:
            message = f"{name} runs {counts[name]} of at most {capacity:.0f} pods"
            yield _warn("H33.pods", "node", node.metadata, message)
    if len(nodes) == 1:
        ctx.leave_out("room for losing a node", "this cluster has only one node")
    for resource in ("cpu", "memory"):
        sizes = [
            parse_quantity(node.status.allocatable.get(resource, 0)) for node in nodes.values()
        ]
        if not (total := sum(sizes)):
            continue
        requested = 100 * sum(pod.requests.get(resource, 0) for pod in pods) / total
        ctx.record(Measurement(f"{resource}_requested", requested, "percent", maximum=100))
        if requested > 100:
            message = f"pods request {requested:.0f} % of the cluster's {resource}"
            expected = "expected at most 100 %"
            yield _warn_cluster("H33.overcommit", resource, message, expected, "describe nodes")
        promised = 100 * _sum_quotas(ctx, resource) / total
        if promised > (limit := ctx.limits.quota_overcommit_percent):
            message = f"quotas promise {promised:.0f} % of the cluster's {resource}"
            expected = f"expected at most {limit:g} %"
            yield _warn_cluster("H33.quota-overcommit", resource, message, expected, "get quota -A")
    yield from _check_room_for_losing_a_node(ctx)


def _check_room_for_losing_a_node(ctx: HealthContext) -> Iterator[Finding]:
    """Warn if the other nodes lack the CPU or memory for the pods of a node that fails.

    A pod that is tied to its node is no matter of capacity, so it does not count.
    """
    nodes = get_nodes(ctx)
    pods = get_pods(ctx)
    volumes = get_objects(ctx, PersistentVolume)
    if ctx.is_speculative:
        # The rest sends no query, and is too expensive to run twice.
        return
    scheduler = Scheduler(nodes, pods, volumes)
    shortages: dict[str, dict[str, list[UnplacedPod]]] = {"cpu": {}, "memory": {}}
    # The empty name stands for the pods that are already waiting for a node.
    for name in ("", *nodes):
        for unplaced in scheduler.place(scheduler.list_movable_pods(name), without={name}):
            for resource in unplaced.resources:
                if resource in shortages:
                    shortages[resource].setdefault(name, []).append(unplaced)
    unavailable = [name for name, node in nodes.items() if not node.is_ready or node.unschedulable]
    for resource, by_node in shortages.items():
        if not by_node:
            continue
        if waiting := by_node.get(""):
            message = (
                f"no node has enough {resource} for {format_count(len(waiting), 'pending pod')}"
            )
        else:
            names = format_first_names(sorted(by_node), _MAX_LISTED)
            message = f"the other nodes have too little {resource} for the pods of {names}"
        expected = "expected room for all pods when one node fails"
        finding = _warn_cluster("H33.overcommit", resource, message, expected, "describe nodes")
        examples = [str(unplaced_pods[0]) for unplaced_pods in by_node.values()][:_MAX_LISTED]
        yield Finding(finding, details=examples, symptom_of=map(node_cause, unavailable))


def _sum_quotas(ctx: HealthContext, resource: str) -> float:
    """Return the sum over all namespaces of the lowest quota for a resource."""
    lowest: dict[str, float] = {}
    for quota in get_objects(ctx, ResourceQuota):
        for key in quota.status.hard.keys() & {resource, f"requests.{resource}"}:
            hard, namespace = parse_quantity(quota.status.hard[key]), quota.metadata.namespace
            lowest[namespace] = min(hard, lowest.get(namespace, hard))
    return sum(lowest.values())


@needs_api
def check_quotas(ctx: HealthContext) -> Iterator[Finding]:
    """Warn of quotas that are almost used up. A quota of zero forbids a resource on purpose."""
    for quota in get_objects(ctx, ResourceQuota):
        for resource, limit in quota.status.hard.items():
            used, hard = quota.status.used.get(resource, 0), parse_quantity(limit)
            if hard and 100 * parse_quantity(used) / hard > ctx.limits.quota_used_percent:
                message = f"{used} of the quota of {limit} for {resource} is in use"
                yield _warn("H33.quota", "quota", quota.metadata, message)


@needs_api
def check_autoscalers(ctx: HealthContext) -> Iterator[Finding]:
    """Warn of autoscalers that cannot scale, stay at their maximum, or miss their target."""
    for autoscaler in get_objects(ctx, Autoscaler):
        name, spec, status = autoscaler.metadata, autoscaler.spec, autoscaler.status
        current, desired = status.current_replicas, status.desired_replicas
        broken = status.find("AbleToScale", "False") or status.find("ScalingActive", "False")
        since = status.last_scale_time or name.exists_since
        if broken and broken.reason != "ScalingDisabled":
            message, since = f"the autoscaler cannot scale: {broken}", broken.changed_at
        elif current == spec.max_replicas > spec.min_replicas:
            message = f"the autoscaler is at its maximum of {current} replicas"
        elif current != desired:
            message = f"the autoscaler wants {desired} replicas but has {current}"
        else:
            continue
        if not is_recent(ctx, since):
            target = Reference(spec.scale_target_ref.name, name.namespace)
            explanations = workload_cause(target), "H22.unavailable"
            yield _warn("H33.autoscaler", "hpa", name, message, symptom_of=explanations)


@needs_api
def check_disruption_budgets(ctx: HealthContext) -> Iterator[Finding]:
    """Warn of disruption budgets that have fewer healthy pods than they require."""
    down = [node_cause(name) for name, node in get_nodes(ctx).items() if not node.is_ready]
    for budget in get_objects(ctx, Budget):
        name, status = budget.metadata, budget.status
        if status.current_healthy >= status.desired_healthy or status.expected_pods == 0:
            continue
        if has_lasted(ctx, f"budget {name}") or not is_recent(ctx, name.changed_at):
            healthy = f"{status.current_healthy} of the {status.desired_healthy} healthy pods"
            message = f"the disruption budget has {healthy} that it requires"
            explanations = workload_cause(name), *down
            yield _warn("H33.disruption-budget", "pdb", name, message, symptom_of=explanations)


@needs_api
def check_namespaces(ctx: HealthContext) -> Iterator[Finding]:
    """Yield the namespaces that stay Terminating."""
    namespaces = get_objects(ctx, NamespaceObject)
    if not namespaces:
        observed = "the API lists no namespace, although kube-system always exists"
        raise InconclusiveError(Finding(observed, diagnose=("kubectl get namespaces",)))
    deleted = [
        (namespace, seconds_since(ctx, namespace.metadata.deletion_due))
        for namespace in namespaces
        if namespace.metadata.deletion_due
    ]
    ctx.record(Measurement("terminating_namespaces", len(deleted)))
    for namespace, age in deleted:
        if age > ctx.limits.stuck_deletion:
            yield build_object_finding(
                "H36.terminating",
                "namespace",
                namespace.metadata,
                f"the namespace has been Terminating for {format_age(age)}",
                level=get_level_for_age(ctx, age),
                urgency=Urgency.AT_RISK,
                details=tuple(
                    str(condition)
                    for condition in namespace.status.conditions
                    if condition.status == "True"
                ),
                namespace=namespace.metadata.name,
                symptom_of=("H22.unavailable",),
            )


def _warn(code: str, kind: str, name: Reference, message: str, **fields: Any) -> Finding:
    """Return a warning about a Kubernetes object."""
    return build_object_finding(
        code, kind, name, message, level=Level.WARN, urgency=Urgency.AT_RISK, **fields
    )


def _warn_cluster(code: str, resource: str, message: str, expected: str, command: str) -> Finding:
    """Return a warning about the cluster's CPU or memory. `command` is kubectl's arguments."""
    return Finding(
        message,
        code=code,
        where=resource,
        level=Level.WARN,
        urgency=Urgency.AT_RISK,
        expected=expected,
        diagnose=(f"kubectl {command}",),
    )
