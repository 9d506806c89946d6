"""Checks that the add-ons, workloads and volumes are as available as they were in the baseline."""

from __future__ import annotations

import re
from collections import Counter
from typing import TYPE_CHECKING, Final

from rke2_acceptance.components.pods.system_components import Components
from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.queries.findings import Diagnose, Finding, Findings
from rke2_acceptance.queries.kube import objects
from rke2_acceptance.queries.kube.custom_resources import LonghornVolume
from rke2_acceptance.queries.kube.nodes import Nodes
from rke2_acceptance.queries.kube.pods import Pods
from rke2_acceptance.queries.requests import HttpResponse
from rke2_acceptance.roll_checks.next.control_plane import may_be_broken
from rke2_acceptance.roll_checks.workloads import (
    CNI_AGENT,
    format_kubectl,
    query_claims,
    query_workloads,
    read_list,
)

if TYPE_CHECKING:
    from rke2_acceptance.queries.kube.workloads import Workload
    from rke2_acceptance.queries.query import Query
    from rke2_acceptance.roll_checks.context import RollContext

_ADD_ONS: Final = {
    "the CNI": rf"DaemonSet {CNI_AGENT}",
    "CoreDNS": r"Deployment kube-system/(rke2-coredns-rke2-)?coredns",
    "the ingress controller": r"\w+ kube-system/rke2-(ingress-nginx-controller|traefik)",
}


def _find_add_on(key: str) -> str | None:
    """Return which add-on a workload is, or None if it is an ordinary workload."""
    return next((name for name, pattern in _ADD_ONS.items() if re.fullmatch(pattern, key)), None)


def _query_excused_pods(roll: RollContext) -> Query[Counter[str]]:
    """Return how many pods each workload may lack because the step's node is broken or drained."""
    if not may_be_broken(roll):
        return Counter()
    pods = roll.query(Pods).bound_to
    bound, unscheduled = yield pods.subquery(roll.node), pods.subquery(None)
    return Counter(
        f"Deployment {pod.namespace}/{owner.name.rpartition('-')[0]}"
        if owner.kind == "ReplicaSet"
        else f"{owner.kind} {pod.namespace}/{owner.name}"
        for pod in (*bound, *unscheduled)
        if (owner := pod.controller) and not pod.healthy and not pod.finished
    )


def _count_required_pods(roll: RollContext, key: str, workload: Workload) -> int:
    """Return today's desired pods, or no more than it had if it was degraded in the baseline."""
    desired, available = roll.baseline["workloads"].get(key, (0, 0))
    return workload.desired if available >= desired else min(available, workload.desired)


def _build_finding(key: str, observed: str, expected: str = "") -> Finding:
    """Return a finding about the workload with this key, which can be accepted by its name."""
    kind, _, name = key.partition(" ")
    hint = Diagnose(format_kubectl("describe", kind, name))
    return Finding(observed, where=name, expected=expected, hint=hint)


def check_add_ons(roll: RollContext) -> Query[Findings]:
    """Return findings unless DNS, the CNI and ingress are available and fully rolled out."""
    workloads, excused, dns_pods = yield (
        query_workloads(roll.cluster),
        _query_excused_pods(roll),
        roll.query(Components).coredns.subquery(),
    )
    findings, recorded = [], roll.baseline["workloads"]
    for key in sorted({*recorded, *workloads}):
        if (add_on := _find_add_on(key)) is None:
            continue
        subject, workload = f"{add_on} ({key})", workloads.get(key)
        if workload is None or not workload.desired:
            if recorded.get(key, (0, 0))[0]:
                state = "is scaled to 0" if workload else "no longer exists"
                findings.append(_build_finding(key, f"{subject} {state}"))
            continue
        required, available = _count_required_pods(roll, key, workload), workload.available
        if add_on == "CoreDNS":
            # A Deployment's status is stale while the controller manager has no leader.
            available = min(available, sum(pod.healthy for pod in dns_pods.pods))
            required = max(required, 1)
        if available + excused[key] < required:
            observed = f"{subject} has {available} of {workload.desired} pods available"
            findings.append(_build_finding(key, observed))
        elif workload.is_rolling_out and required == workload.desired and not excused[key]:
            findings.append(_build_finding(key, f"{subject} has not finished its rollout"))
    return tuple(findings)


def check_workloads(roll: RollContext) -> Query[Findings]:
    """Return a finding for each workload that has fewer pods available than it should.

    Workloads that were created or deleted since the baseline are ignored.
    """
    workloads, excused = yield query_workloads(roll.cluster), _query_excused_pods(roll)
    return tuple(
        _build_finding(
            key,
            f"{key} has {workload.available} of {workload.desired} pods available",
            "but had {1} of {0} before the roll".format(*roll.baseline["workloads"][key]),
        )
        for key, workload in workloads.items()
        if key in roll.baseline["workloads"] and _find_add_on(key) is None
        if workload.available + excused[key] < _count_required_pods(roll, key, workload)
    )


def check_claims(roll: RollContext) -> Query[Findings]:
    """Return a finding for each claim that still exists, but has lost the volume that it had."""
    claims = yield query_claims(roll.cluster)
    return tuple(
        Finding(
            sanitize(f"claim {name} is {claim.status.phase} ({claim.spec.volume_name})", 700),
            where=name,
            expected=f"but was Bound to {sanitize(volume, 253)} before the roll",
            hint=Diagnose(format_kubectl("describe", "pvc", name)),
        )
        for name, volume in roll.baseline["claims"].items()
        if (claim := claims.get(name))
        if (claim.status.phase, claim.spec.volume_name) != ("Bound", volume)
    )


def check_longhorn_volumes(roll: RollContext) -> Query[Findings]:
    """Return a finding for each Longhorn volume that lacks replicas, if there is Longhorn."""
    result = yield objects.build_list_request(roll.cluster, LonghornVolume.path)
    if isinstance(result, HttpResponse) and result.status == 404:
        roll.facts["left_out"] = {"replicated volumes": "this cluster has no Longhorn"}
        return ()
    # A node that is down degrades every volume with a replica on it, until the node is repaired.
    is_down = may_be_broken(roll) and (yield _is_down(roll))
    return tuple(
        Finding(
            f"the Longhorn volume {name} is {volume.status.robustness}",
            where=name,
            expected="expected all of its replicas to be healthy",
            hint=Diagnose(format_kubectl("describe", "volumes.longhorn.io", name)),
        )
        for name, volume in read_list(result, LonghornVolume).items()
        if volume.status.robustness in ({"faulted"} if is_down else {"faulted", "degraded"})
    )


def _is_down(roll: RollContext) -> Query[bool]:
    """Return whether the step's node is not Ready or no longer registered."""
    registered = yield roll.query(Nodes).node_object.subquery(roll.node)
    return registered is None or registered.ready_status != "True"
