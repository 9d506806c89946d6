"""Evaluates a background `kubectl drain`, and which pods it evicts and leaves behind (W-1)."""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from msgspec import convert

from rke2_acceptance.cluster.queries.findings import (
    NO_HINT,
    Diagnose,
    Finding,
    Findings,
    Fix,
    Hint,
    combine_findings,
)
from rke2_acceptance.cluster.queries.identities import identify, identify_pod, identify_pod_state
from rke2_acceptance.cluster.queries.kube.workloads import Workload
from rke2_acceptance.cluster.queries.query import Observer, Query, by_request, query
from rke2_acceptance.cluster.queries.results import excerpt
from rke2_acceptance.cluster.queries.subjects import Kind, Subject
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import format_first_names, sanitize
from rke2_acceptance.components.nodes.journal import read_journal
from rke2_acceptance.components.pods.system_components import CILIUM_TEST_NAMESPACE_PREFIX
from rke2_acceptance.components.workers.agents import build_node_finding
from rke2_acceptance.drills.units import (
    TransientUnit,
    UnitProgress,
    build_transient_unit_request,
    read_transient_unit,
)
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.cluster.queries.kube.model import OwnerReference
lazy from rke2_acceptance.cluster.queries.kube.pods import Pod
lazy from rke2_acceptance.cluster.queries.kube.workloads import Budget
lazy from rke2_acceptance.cluster.queries.requests import HostCommand, Request, Result

_MAX_LISTED_PODS: Final = 3
_MAX_TEXT_LENGTH: Final = 160

_BLOCKED_BY_BUDGET_PATTERN = re.compile(
    r'error when evicting pods/"(?P<name>[^"]+)" -n "(?P<namespace>[^"]+)"[^:]*: '
    r"(?:Cannot evict pod as it would violate the pod's disruption budget"
    # This is an HTTP 500, which makes the drain exit immediately.
    r"|This pod has more than one PodDisruptionBudget)"
)
_EVICTION_REFUSED_PATTERN = re.compile(r"\bcannot delete (?:[\w-]+ )*Pods\b.*: .+", re.IGNORECASE)
# kubectl reports the first while it evicts a pod, and the second while it waits for one to end.
_TIMED_OUT_PATTERN = re.compile(
    r"global timeout reached|to terminate: context deadline exceeded|drain did not complete within"
)
# These lines report progress or repeat earlier output, so they do not explain a failure.
_PROGRESS_LINE_PATTERN = re.compile(
    r"\(will retry after|^There are pending|^(?:pod|node)/|^ \S|^evicting |^W"
)
# The scheduler lists its reasons as in `0/6 nodes are available: 1 node(s) were unschedulable, …`.
_SCHEDULER_REASON_PATTERN = re.compile(r"[:,] \d+ ([^,.]+)")
_PLACEMENT_RULE_PATTERN = re.compile(r"affinity|topology spread|free ports", re.IGNORECASE)
_CLOSED_NODE_PATTERN = re.compile(r"were unschedulable|had (?:untolerated )?taint")


def list_evictable_pods(pods: Iterable[Pod]) -> tuple[Pod, ...]:
    """Return the pods that a drain evicts: all except DaemonSet, mirror and finished pods."""
    return tuple(pod for pod in pods if not (pod.mirror or pod.finished or _is_daemonset_pod(pod)))


def _is_daemonset_pod(pod: Pod) -> bool:
    """Return whether a DaemonSet controls the pod."""
    return pod.controller is not None and pod.controller.kind == "DaemonSet"


def describe_pods_with_emptydir(pods: Iterable[Pod]) -> list[str]:
    """Describe each pod that loses emptyDir data when it is evicted, with its volumes."""
    return [
        f"{pod} ({', '.join(pod.empty_dir_volumes)})"
        for pod in list_evictable_pods(pods)
        if pod.empty_dir_volumes
    ]


def format_pod_names(pods: Sequence[Pod]) -> str:
    """Return the names of the first few pods, followed by how many more there are."""
    return format_first_names(
        [sanitize(str(pod), _MAX_TEXT_LENGTH) for pod in pods], _MAX_LISTED_PODS
    )


def build_not_evicted_finding(pods: Sequence[Pod], node: Node) -> Finding:
    """Return a finding that the pods are still on the node that was drained."""
    terminating = f"{sum(pod.deleting for pod in pods)} of {len(pods)} terminating"
    hint = Diagnose(
        f"kubectl -n {sanitize(pods[0].namespace, _MAX_TEXT_LENGTH)} describe pod "
        f"{sanitize(pods[0].name, _MAX_TEXT_LENGTH)}"
    )
    observed = f"{format_pod_names(pods)} did not leave {node.name}"
    finding = Finding(
        observed,
        where=node.name,
        hint=hint,
        details=[terminating],
        subjects=[Subject(Kind.POD, str(pod)) for pod in pods],
    )
    faults = (f"pod {pod} is {identify_pod_state(pod)}" for pod in pods)
    return identify(finding, faults, summary="pods did not leave")


def check_pods_have_controllers(pods: Iterable[Pod], node: Node) -> Findings:
    """Return a finding if a pod that would be evicted has no controller to recreate it.

    Without `--force`, `kubectl drain` refuses such pods and leaves the node cordoned.
    """
    unmanaged = [pod for pod in list_evictable_pods(pods) if pod.controller is None]
    if not unmanaged:
        return ()
    hint = Fix("find out who owns them and delete them: they would block the drain")
    return (_build_pods_finding(node, "runs pods without a controller", unmanaged, hint),)


def _build_pods_finding(
    node: Node, problem: str, pods: Sequence[Pod], hint: Hint = NO_HINT
) -> Finding:
    """Return a finding about a node that names some of the pods, and identifies all of them."""
    finding = build_node_finding(node, f"{problem}: {format_pod_names(pods)}", hint=hint)
    return identify(finding, map(identify_pod, pods), summary=problem)


def check_node_emptied(
    current_pods: Sequence[Pod], evicted_pods: Iterable[Pod], node: Node
) -> Findings:
    """Return findings if evicted pods, matched by UID, or new evictable pods are on the node."""
    uids, findings = {pod.uid for pod in evicted_pods}, []
    if old := [pod for pod in current_pods if pod.uid in uids and not pod.finished]:
        findings.append(build_not_evicted_finding(old, node))
    if new := [pod for pod in list_evictable_pods(current_pods) if pod.uid not in uids]:
        findings.append(_build_pods_finding(node, "received new pods during the drain", new))
    return tuple(findings)


def _is_excluded_by_own_rules(pod: Pod) -> bool:
    """Return whether only its placement rules keep a pending pod from the schedulable nodes.

    The scheduler's own reasons decide, because it also evaluates topology spread and volumes.
    """
    condition = pod.get_condition("PodScheduled")
    if pod.node or pod.deleting or condition is None or condition.reason != "Unschedulable":
        return False
    reasons = [
        reason
        for reason in _SCHEDULER_REASON_PATTERN.findall(condition.message.partition(". ")[0])
        if not _CLOSED_NODE_PATTERN.search(reason)
    ]
    return bool(reasons) and all(map(_PLACEMENT_RULE_PATTERN.search, reasons))


class _InferredWorkload(Workload, frozen=True):
    """A controller that is known only from its pods, such as an operator's custom resource."""

    @property
    def kind_and_name(self) -> str:
        """Return its name in the form `Cluster namespace/name`."""
        return sanitize(f"{self.kind} {self}", _MAX_TEXT_LENGTH)


def infer_other_controllers(pods: Iterable[Pod]) -> tuple[Workload, ...]:
    """Return the operators' resources that own pods, each wanting as many pods as it has now.

    Custom resources state their replicas in no common way, so their pods are counted by the UID of
    the owner. A pod that is terminating counts as a replica that is not ready.
    """
    owners: dict[str, OwnerReference] = {}
    replicas: dict[str, list[Pod]] = {}
    for pod in list_evictable_pods(pods):
        owner = pod.controller
        if owner and _may_replace_pods(owner) and not is_task(pod):
            owners[owner.uid] = owner
            replicas.setdefault(owner.uid, []).append(pod)
    return tuple(_infer_workload(owner, replicas[uid]) for uid, owner in owners.items())


def _infer_workload(owner: OwnerReference, replicas: Sequence[Pod]) -> Workload:
    """Return a workload that stands for the owner of these pods."""
    fields = {
        "kind": owner.kind,
        "metadata": {"namespace": replicas[0].namespace, "name": owner.name, "uid": owner.uid},
        "spec": {"replicas": len(replicas)},
        "status": {"readyReplicas": sum(pod.healthy for pod in replicas)},
    }
    return convert(fields, _InferredWorkload)


def _may_replace_pods(owner: OwnerReference) -> bool:
    """Return whether the owner is a controller outside the `apps` API.

    Other built-in objects, such as a ConfigMap, can own a pod but never recreate it.
    """
    return "." in owner.api_version or owner.kind == "ReplicationController"


def is_task(pod: Pod) -> bool:
    """Return whether the pod runs to completion, so that its owner need not replace it."""
    is_job = pod.controller is not None and pod.controller.kind == "Job"
    return is_job or pod.restart_policy != "Always"


def _list_replicas(
    controller: Workload, controllers: Sequence[Workload], pods: Sequence[Pod]
) -> list[Pod]:
    """Return the pods of a controller, including those of a Deployment's ReplicaSets."""
    uids = {controller.uid} | {
        child.uid
        for child in controllers
        if child.controller and child.controller.uid == controller.uid
    }
    return [pod for pod in pods if pod.controller and pod.controller.uid in uids]


def list_waiting_replicas(
    evicted_pods: Iterable[Pod], controllers: Sequence[Workload], pods: Sequence[Pod]
) -> tuple[Pod, ...]:
    """Return the replacements of evicted pods that their own rules keep from all other nodes."""
    affected, _ = _find_pod_controllers(evicted_pods, controllers)
    waiting = list(filter(_is_excluded_by_own_rules, pods))
    return tuple(
        pod for controller in affected for pod in _list_replicas(controller, controllers, waiting)
    )


def has_rescheduled_pods(
    evicted_pods: Sequence[Pod], controllers: Sequence[Workload], waiting_pods: Sequence[Pod]
) -> bool:
    """Return whether a drain that has passed needed a replacement on another node at all."""
    affected, _ = _find_pod_controllers(evicted_pods, controllers)
    return any(
        len(_list_replicas(controller, controllers, evicted_pods))
        > len(_list_replicas(controller, controllers, waiting_pods))
        for controller in affected
    )


def check_replicas_rescheduled(
    evicted_pods: Iterable[Pod], controllers: Sequence[Workload], pods: Iterable[Pod], node: Node
) -> Findings:
    """Return a finding for each controller of an evicted pod that lacks ready replicas elsewhere.

    A replica that its own placement rules keep from the other nodes may wait for the uncordon, as
    long as another replica is ready.
    """
    elsewhere = [pod for pod in pods if pod.node != node.name]
    qualifier = f"on nodes other than {node.name}"
    return _check_replicas(evicted_pods, controllers, elsewhere, qualifier, may_wait=True)


def check_replicas_returned(
    waiting_pods: Iterable[Pod], controllers: Sequence[Workload], pods: Sequence[Pod], node: Node
) -> Findings:
    """Return a finding for each controller of these pods that lacks replicas after the uncordon."""
    qualifier = f"after {node.name} was uncordoned"
    return _check_replicas(waiting_pods, controllers, pods, qualifier, may_wait=False)


def _check_replicas(
    affected_pods: Iterable[Pod],
    controllers: Sequence[Workload],
    pods: Sequence[Pod],
    qualifier: str,
    *,
    may_wait: bool,
) -> Findings:
    """Return a finding for each controller of the affected pods that lacks replicas among `pods`.

    Both the controller's status and the pods are counted, because the status may be out of date.
    """
    findings = []
    affected, unknown = _find_pod_controllers(affected_pods, controllers)
    for controller in affected:
        replicas = _list_replicas(controller, controllers, pods)
        ready = min(controller.status.ready_replicas, sum(pod.healthy for pod in replicas))
        waiting = sum(map(_is_excluded_by_own_rules, replicas)) if may_wait and ready else 0
        if not controller.is_status_current:
            message = f"{controller.kind_and_name} has not updated its status since it was changed"
            findings.append(Finding(message))
        elif ready + waiting < controller.desired:
            findings.append(_build_missing_replicas_finding(controller, ready, qualifier))
    return combine_findings(findings, unknown)


def require_all_replicas_ready(pods: Iterable[Pod], controllers: Sequence[Workload]) -> Findings:
    """Raise `InconclusiveError` if a controller of the pods lacks replicas before the drain.

    The drill could not then tell whether all replicas come back.
    """
    affected, unknown = _find_pod_controllers(list_evictable_pods(pods), controllers)
    incomplete = [
        _build_missing_replicas_finding(
            controller, controller.status.ready_replicas, "before the drain"
        )
        for controller in affected
        if controller.status.ready_replicas < controller.desired
    ]
    return combine_findings((), [*incomplete, *unknown])


def _build_missing_replicas_finding(controller: Workload, ready: int, qualifier: str) -> Finding:
    """Return the finding that a workload has fewer ready replicas than it wants."""
    observed = (
        f"{controller.kind_and_name} has {ready} of {controller.desired} replicas ready {qualifier}"
    )
    return Finding(
        observed,
        hint=Diagnose(
            f"kubectl -n {sanitize(controller.namespace, _MAX_TEXT_LENGTH)} get pods -o wide"
        ),
        subjects=[Subject(Kind.WORKLOAD, str(controller))],
    )


def _find_pod_controllers(
    pods: Iterable[Pod], controllers: Sequence[Workload]
) -> tuple[list[Workload], list[Finding]]:
    """Return the distinct controllers of the pods, and a finding for each unknown one.

    A ReplicaSet is replaced by its Deployment. A workload that an operator owns stands for itself.
    """
    by_uid, owners, unknown = {controller.uid: controller for controller in controllers}, {}, []
    for pod in pods:
        # A Job's pods run to completion, so their number means nothing here.
        if (owner := pod.controller) is None or owner.kind == "Job":
            continue
        # The pods that a connectivity test leaves behind serve nobody, and are tied to each other.
        if pod.namespace.startswith(CILIUM_TEST_NAMESPACE_PREFIX):
            continue
        if is_task(pod):
            unknown.append(_describe_irreplaceable_pod(pod, owner))
            continue
        parent = by_uid[owner.uid].controller if owner.uid in by_uid else None
        if parent and parent.kind == "Deployment":
            owner = parent
        if owner.uid in by_uid:
            owners[owner.uid] = by_uid[owner.uid]
            continue
        owner_name = sanitize(f"{owner.kind} {owner.name}", _MAX_TEXT_LENGTH)
        hint = Diagnose(f"kubectl -n {sanitize(pod.namespace, _MAX_TEXT_LENGTH)} get {owner_name}")
        unknown.append(
            Finding(f"{owner_name} is gone, or its replicas cannot be counted", hint=hint)
        )
    return list(owners.values()), unknown


def _describe_irreplaceable_pod(pod: Pod, owner: OwnerReference) -> Finding:
    """Return the finding for a pod that runs only once, such as a virtual machine's."""
    owner_name = sanitize(f"{owner.kind} {owner.name}", _MAX_TEXT_LENGTH)
    return Finding(
        f"{owner_name} may not replace {excerpt(str(pod))} after an eviction",
        details=[f"its restartPolicy is {excerpt(pod.restart_policy)}, so its work may be lost"],
        hint=Hint(
            "wait until the pod has finished, or until its owner has moved it to another node"
        ),
    )


@dataclass(frozen=True, slots=True)
class DrainRun:
    """One drain: the host that runs kubectl, its transient unit, and its output so far."""

    host: str
    unit: TransientUnit
    lines: tuple[str, ...]


class Drains(Observer):
    """Queries of the drains that this suite started."""

    @query
    def for_unit(self, node: Node, unit_name: str) -> Query[DrainRun]:
        """Return the state and output of the drain in the unit, named without its suffix."""
        show = build_transient_unit_request(self.cluster, node.name, unit_name)
        log = build_unit_output_request(self, node, unit_name)
        results = yield by_request([show, log])
        lines = read_unit_output(results, log, unit_name)
        return DrainRun(node.name, read_transient_unit(results, show, unit_name), lines)


def build_unit_output_request(observer: Observer, node: Node, unit_name: str) -> HostCommand:
    """Return the command that reads the journal of a step's unit, named without its suffix."""
    command = f"sudo -n journalctl -u {unit_name}.service -o json --all --no-pager"
    return observer.command_on(node.name, command, is_log=True)


def read_unit_output(
    results: Mapping[Request, Result], request: HostCommand, unit_name: str
) -> tuple[str, ...]:
    """Return the lines that a step's command has printed, without systemd's own messages."""
    entries = read_journal(results, request, f"{unit_name}.service")
    texts = [
        entry.text or "(a line too long to be shown)" for entry in entries if entry.is_from_unit
    ]
    return tuple(line for text in texts for line in text.splitlines() if line.strip())


def check_drain_succeeded(
    run: DrainRun, node: Node, remaining_pods: Sequence[Pod], budgets: Sequence[Budget]
) -> Findings:
    """Return findings unless the drain succeeded, naming the pods and budgets that blocked it.

    A drain that is still running counts as timed out.

    Raises:
        InconclusiveError: No pod is to blame, because the unit is missing, a signal killed it, or
            kubectl could not reach the API.
    """
    unit = run.unit
    if unit.progress is UnitProgress.DONE:
        return ()
    if unit.progress is UnitProgress.ABSENT:
        observed = (
            f"the unit that drains {node.name} is missing on {run.host}: was the host rebooted?"
        )
        raise InconclusiveError(
            Finding(observed, where=run.host, hint=Diagnose(f"on {run.host}: uptime"))
        )
    failed = unit.progress is UnitProgress.FAILED
    timed_out = not failed or any(map(_TIMED_OUT_PATTERN.search, run.lines))
    blockers = list(_list_drain_blockers(run, node, remaining_pods, budgets, timed_out=timed_out))
    exit_description = f"exited with status {unit.status} ({unit.result})"
    error_lines = [
        line for line in run.lines if not _PROGRESS_LINE_PATTERN.search(line)
    ] or run.lines
    summary = Finding(
        f"the drain of {node.name} {exit_description if failed else 'timed out'}",
        where=node.name,
        hint=Diagnose(f"on {run.host}: sudo journalctl -u {unit.name}"),
        details=[f"last output: {excerpt(line)}" for line in error_lines[-1:]],
    )
    if failed and (unit.result != "exit-code" or not (blockers or timed_out)):
        raise InconclusiveError(Finding(summary, expected="not because of a pod"))
    # kubectl evicts pods in parallel, so its last line may be about any of those that are left.
    return (*blockers, identify(summary) if blockers else summary)


def _list_drain_blockers(
    run: DrainRun,
    node: Node,
    remaining_pods: Sequence[Pod],
    budgets: Sequence[Budget],
    *,
    timed_out: bool,
) -> Iterator[Finding]:
    """Yield findings for pods blocked by a budget, refused by kubectl, or too slow to stop.

    Pods that the same budget blocks share one finding.
    """
    blocked = {
        (match["namespace"], match["name"])
        for line in run.lines
        for match in _BLOCKED_BY_BUDGET_PATTERN.finditer(line)
    }
    pods_by_reason: dict[str, list[Pod]] = {}
    for pod in remaining_pods:
        if (pod.namespace, pod.name) in blocked:
            pods_by_reason.setdefault(_describe_blocking_budgets(pod, budgets), []).append(pod)
    hint = Diagnose("ask the owner of these pods how to allow their eviction: kubectl get pdb -A")
    for reason, pods in pods_by_reason.items():
        observed = f"a disruption budget blocks evictions from {node.name}"
        finding = Finding(
            observed, where=node.name, hint=hint, details=[reason, format_pod_names(pods)]
        )
        yield identify(finding, (f"{identify_pod(pod)}: {reason}" for pod in pods))
    refusals = filter(None, map(_EVICTION_REFUSED_PATTERN.search, run.lines))
    for message in dict.fromkeys(
        match[0].removesuffix(", continuing command...") for match in refusals
    ):
        hint = Diagnose(f"kubectl get pods -A --field-selector spec.nodeName={node.name}")
        yield Finding(
            "kubectl refuses to evict pods",
            where=node.name,
            details=[excerpt(message)],
            hint=hint,
            identity=[f"{node.name}: {message}"],
        )
    if timed_out and (
        slow := [pod for pod in remaining_pods if (pod.namespace, pod.name) not in blocked]
    ):
        yield build_not_evicted_finding(slow, node)


def _describe_blocking_budgets(pod: Pod, budgets: Sequence[Budget]) -> str:
    """Describe the PodDisruptionBudgets that cover the pod and why they block its eviction."""
    labels = {label.key: label.value for label in pod.labels}
    covering = [budget for budget in budgets if budget.covers(pod.namespace, labels)]
    names = ", ".join(sanitize(str(budget), _MAX_TEXT_LENGTH) for budget in covering)
    if len(covering) > 1:
        return f"several PodDisruptionBudgets cover it ({names}): the API evicts no such pod"
    if not covering:
        return "no PodDisruptionBudget covers it now"
    (budget,) = covering
    allowed = budget.status.disruptions_allowed
    return f"PodDisruptionBudget {names} allows {allowed} disruptions ({budget.format_counts()})"
