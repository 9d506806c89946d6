"""Finds the pods that a broken CNI holds up. Only their events say so, and not their status."""

import re
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from rke2_acceptance.cluster.queries.context import node_cause
from rke2_acceptance.cluster.queries.findings import Finding, Fix, declare_steps
from rke2_acceptance.cluster.queries.known_causes import KnownCause, list_causes
from rke2_acceptance.cluster.queries.kube.lists import (
    get_latest_pod_warnings,
    get_nodes,
    get_objects,
    get_pods,
)
from rke2_acceptance.cluster.queries.kube.workloads import DaemonSet
from rke2_acceptance.cluster.queries.subjects import Kind, Subject
from rke2_acceptance.common.findings.catalog import has_policy
from rke2_acceptance.common.findings.catalog.policy import Policy
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.operations.diagnosis.causes import workload_cause
lazy from rke2_acceptance.cluster.queries.context import Context
lazy from rke2_acceptance.cluster.queries.kube.events import Event
lazy from rke2_acceptance.cluster.queries.kube.pods import PodSummary

_SANDBOX_REASONS: Final = frozenset({"FailedCreatePodSandBox", "FailedKillPod"})
CREATING_REASONS: Final = frozenset({"ContainerCreating", "PodInitializing"})
CNI_AGENT: Final = re.compile(r".*[/-](canal|calico-node|cilium|flannel(-ds)?)")
MULTUS: Final = re.compile(r".*[/-]multus(-ds)?")
_RESTART_CNI: Final = "Restart the CNI's pod on each of these nodes, which writes a new token."
_RESTART_IS_UNSAFE: Final = (
    "A new pod of the CNI would write a new token, but it could not be confirmed that the pod "
    "would come back as it is now. Check its DaemonSet, and then repeat this check."
)


def find_blocking_events(ctx: Context) -> dict[str, Event]:
    """Return the latest warning of each pod that is stuck in its creation or deletion.

    Events only explain pods that are reported anyway, so it is no error if they cannot be read.
    """
    try:
        candidates = (pod for pod in get_pods(ctx) if pod.containers or pod.deletion_due)
        stuck = [pod for pod in candidates if _is_stuck(ctx, pod)]
        if not stuck:
            return {}
        down = {name for name, node in get_nodes(ctx).items() if not node.is_ready}
        events = get_latest_pod_warnings(ctx)
    except InconclusiveError:
        return {}
    return {
        str(pod): event
        for pod in stuck
        if pod.node not in down and (event := events.get(str(pod)))
        # An earlier pod of a StatefulSet had the same name.
        if event.involved_object.uid in {"", pod.uid}
    }


def _is_stuck(ctx: Context, pod: PodSummary) -> bool:
    """Return whether the pod has been waiting for its kubelet for longer than is normal."""
    is_creating = any(
        container.state.waiting and container.state.waiting.reason in CREATING_REASONS
        for container in pod.containers
    )
    if not (pod.deletion_due or (is_creating and not pod.finished and not pod.working)):
        return False
    return (ctx.now - (pod.deletion_due or pod.since)).total_seconds() >= ctx.limits.transition


def _find_error(event: Event | None) -> KnownCause | None:
    """Return the CNI's error that the event reports, or None if it reports something else."""
    if event is None or event.reason not in _SANDBOX_REASONS or "pull image" in event.message:
        return None
    text = event.summary.lower().replace("\\", "")
    errors = (cause for cause in list_causes() if cause.cni_fault)
    return next((error for error in errors if error.match.matches(text)), None)


def select_cni_pods(pods: Iterable[PodSummary], error: str) -> list[PodSummary]:
    """Return those of a node's pods that have installed the plugin which reports this error."""
    # Multus has a token of its own, but also passes on the errors of the plugins that it calls.
    is_multus = "multus" in error.lower() and "clusterinformation" not in error.lower()
    pattern = MULTUS if is_multus else CNI_AGENT
    return [pod for pod in pods if pod.owner == "DaemonSet" and pattern.fullmatch(pod.workload)]


def are_replaceable(ctx: Context, pods: Sequence[PodSummary]) -> bool:
    """Return whether there are pods, all are Ready, and their DaemonSets would create the same."""
    try:
        daemon_sets = get_objects(ctx, DaemonSet)
    except InconclusiveError:
        return False
    settled = {
        str(item) for item in daemon_sets if not item.deleting and item.updated >= item.desired
    }
    return bool(pods) and all(pod.ready and pod.workload in settled for pod in pods)


def check_sandboxes(ctx: Context) -> Iterator[Finding]:
    """Yield a finding about the node for each pod whose network the CNI cannot set up or remove."""
    events = find_blocking_events(ctx)
    if not events:
        return
    daemons: dict[str, list[PodSummary]] = {}
    for pod in get_pods(ctx):
        if pod.owner == "DaemonSet":
            daemons.setdefault(pod.node, []).append(pod)
    for pod in get_pods(ctx):
        event = events.get(str(pod))
        if event is None or (error := _find_error(event)) is None:
            continue
        agents = select_cni_pods(daemons.get(pod.node, ()), event.message)
        fix = error.list_steps()[:1]
        if error.name == "cni-token" and are_replaceable(ctx, agents):
            commands = (agent.kubectl("delete", "pod") for agent in agents)
            steps = (_RESTART_CNI, *commands)
            fix = tuple(Fix(step, Effect.STOPS, Effect.REPLACES_PODS) for step in steps)
        elif error.name == "cni-token":
            fix = declare_steps(Effect.HARMLESS, _RESTART_IS_UNSAFE)
        broken_agents = [workload_cause(agent.workload) for agent in agents if not agent.ready]
        yield Finding(
            f"new pods get no network, because {error.cni_fault}",
            code="H17.sandbox",
            where=pod.node,
            details=(event.summary,),
            diagnose=(pod.kubectl("describe", "pod"),),
            fix=fix,
            cause=error.cni_fault,
            symptom_of=(node_cause(pod.node), *broken_agents),
            waivable_as=tuple(
                (check, name)
                for check in ("H17", "H17.terminating" if pod.deletion_due else "H17.not-ready")
                for name in (str(pod), pod.workload)
            ),
            subjects=[Subject(Kind.NETWORK, pod.node)],
        )


def attribute_to_cni(findings: Sequence[Finding], ctx: Context) -> list[Finding]:
    """Make the findings about a workload symptoms, if the CNI holds up all of its broken pods."""
    lacks_pods = any(has_policy(finding.code, Policy.CAUSED_BY_BROKEN_CNI) for finding in findings)
    events = find_blocking_events(ctx) if lacks_pods else {}
    if not events:
        return list(findings)
    errors: dict[str, list[KnownCause | None]] = {}
    for pod in get_pods(ctx):
        if str(pod) in events or not (pod.ready or pod.finished):
            error = _find_error(events.get(str(pod)))
            errors.setdefault(workload_cause(pod.workload), []).append(error)

    def attribute(finding: Finding) -> Finding:
        pod_errors = errors.get(finding.cause)
        if not has_policy(finding.code, Policy.CAUSED_BY_BROKEN_CNI):
            return finding
        if not pod_errors or not all(pod_errors):
            return finding
        causes = dict.fromkeys(error.cni_fault for error in pod_errors if error)
        return finding.copy_with(symptom_of=(*causes, *finding.symptom_of), namespace="")

    return list(map(attribute, findings))
