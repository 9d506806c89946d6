"""Adds what other objects and the cluster's settings say about a step's error."""

import re
from typing import Final

from rke2_acceptance.cluster.queries.findings import Fix
from rke2_acceptance.common.messages.text import format_first_names
lazy from rke2_acceptance.cluster.queries.kube.pods import PodSummary
lazy from rke2_acceptance.operations.diagnosis.examination.object_reader import ObjectReader
lazy from rke2_acceptance.operations.diagnosis.examination.steps import Step

_KERNEL_CAUSES: Final = ("cilium-kernel", "kernel-netfilter-regression", "kernel-module")
_MAX_KERNELS: Final = 3
_CIS_NAMESPACES: Final = frozenset({"default", "kube-public", "kube-system"})
"""The namespaces to which RKE2 adds NetworkPolicies under a CIS profile."""
_SERVICE_NAMESPACE: Final = re.compile(r"\.([a-z0-9-]{1,63})\.svc\b")


def _has_cause(step: Step, *names: str) -> bool:
    """Return whether the step's best quote shows one of these known causes."""
    cause = step.quotes[0].line.cause if step.quotes else None
    return cause is not None and cause.name in names


def compare_kernels(reader: ObjectReader, pod: PodSummary, step: Step) -> None:
    """If the error points to the kernel, note it and those on which the same program is Ready."""
    if not _has_cause(step, *_KERNEL_CAUSES):
        return
    kernels = {name: node.status.node_info.kernel_version for name, node in reader.nodes.items()}
    if not kernels.get(pod.node):
        return
    note = f"{pod.node} runs the kernel {kernels[pod.node]}"
    working = {
        kernels[other.node]
        for other in reader.platform_pods
        if other.ready and other.programs == pod.programs and kernels.get(other.node)
    }
    if working:
        note += f", and such pods are Ready on {format_first_names(sorted(working), _MAX_KERNELS)}"
    step.notes.append(note)


def suspect_network_policy(reader: ObjectReader, step: Step, namespace: str = "") -> None:
    """Suspect the CIS profile's policies if the API server cannot reach a pod that they cover.

    Args:
        reader: The cluster. Its NetworkPolicies are not read, since the reader's role lacks them.
        step: The step whose error may be such a timeout.
        namespace: The namespace of the pod's Service, unless the error names it.
    """
    if not (reader.ctx.cluster.cis_profile and _has_cause(step, "pod-unreachable-from-api")):
        return
    if match := _SERVICE_NAMESPACE.search(step.error_text):
        namespace = match[1]
    if step.suspect or namespace not in _CIS_NAMESPACES:
        return
    step.suspect = (
        "a NetworkPolicy may keep the API server from the pod, because the CIS profile restricts "
        f"traffic into {namespace}; the policies were not read"
    )
    add_policy = Fix(
        f"Unless a NetworkPolicy in {namespace} already admits traffic to that pod's port, add "
        "one that does. Keep RKE2's own policies."
    )
    check_overlay = Fix(
        "If there is one, check the overlay's port and the firewall between the servers and the "
        "pod's node. `rke2-acceptance network` tests them."
    )
    step.fix = (add_policy, check_overlay)
