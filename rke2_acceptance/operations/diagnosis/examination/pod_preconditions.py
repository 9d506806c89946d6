"""Measures whether a disruptive repair for the error of a pod is safe."""

import re
from collections.abc import Callable
from ipaddress import ip_address, ip_network
from typing import Final

from rke2_acceptance.cluster.queries.kube.workloads import HELM_JOB_PREFIX
from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.common.findings.repairs import Precondition
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.operations.diagnosis.sandboxes import (
    CREATING_REASONS,
    are_replaceable,
    select_cni_pods,
)
lazy from rke2_acceptance.cluster.queries.kube.pods import PodSummary
lazy from rke2_acceptance.operations.diagnosis.examination.object_reader import ObjectReader
lazy from rke2_acceptance.operations.diagnosis.examination.steps import Step

_ADDRESS_RANGE: Final = re.compile(r"available in range set: ([\da-f.:]+)-")
_RESERVED_ADDRESSES: Final = 3
"""No pod gets the address of the network, of its gateway or of its broadcast."""


def measure_preconditions(reader: ObjectReader, pod: PodSummary, step: Step) -> set[Precondition]:
    """Return those preconditions of the repair for the step's best quote that hold."""
    cause = step.quotes[0].line.cause if step.quotes else None
    if cause is None or cause.disruptive is None:
        return set()
    error = step.quotes[0].line.quote.lower()
    measurements: dict[Precondition, Callable[[], bool]] = {
        Precondition.INSTALLER_IS_IDLE: lambda: _is_installer_idle(reader, pod),
        Precondition.POD_LACKS_NETWORK: lambda: _lacks_network(reader, pod),
        Precondition.CNI_POD_IS_REPLACEABLE: lambda: _is_cni_replaceable(reader, pod.node, error),
        Precondition.ADDRESSES_HAVE_LEAKED: lambda: _has_leaked_addresses(reader, pod.node, error),
    }
    try:
        # The preconditions of a repair for etcd are measured only when its node is examined.
        measurable = measurements.keys() & cause.disruptive.requires
        return {required for required in measurable if measurements[required]()}
    except InconclusiveError, ParseError:
        return set()


def _is_installer_idle(reader: ObjectReader, pod: PodSummary) -> bool:
    """Return whether the pod belongs to a chart's job, and none of that job's pods is working."""
    if pod.owner != "Job" or f"/{HELM_JOB_PREFIX}" not in pod.workload:
        return False
    pods = reader.pods_by_workload[pod.workload]
    return not any(other.working or other.ready for other in pods)


def _lacks_network(reader: ObjectReader, pod: PodSummary) -> bool:
    """Return whether the pod still waits for its sandbox, on a node that is Ready."""
    node = reader.nodes.get(pod.node)
    states = (container.state.waiting for container in pod.containers)
    is_creating = any(state and state.reason in CREATING_REASONS for state in states)
    return node is not None and node.is_ready and (is_creating or pod.deletion_due is not None)


def _is_cni_replaceable(reader: ObjectReader, node: str, error: str) -> bool:
    """Return whether the node's CNI pod works, and its DaemonSet would create the same pod."""
    pods = (pod for pod in reader.platform_pods if pod.node == node)
    return are_replaceable(reader.ctx, select_cni_pods(pods, error))


def _has_leaked_addresses(reader: ObjectReader, node: str, error: str) -> bool:
    """Return whether the exhausted range is the node's own, and too large for its pods to fill.

    The pods' status does not list their addresses in another range, as in a network of Multus.
    """
    match = _ADDRESS_RANGE.search(error)
    if match is None or node not in reader.nodes:
        return False
    try:
        first = ip_address(match[1])
        networks = [ip_network(cidr) for cidr in reader.nodes[node].pod_cidrs]
    except ValueError:
        return False
    pod_count = sum(pod.node == node and not pod.finished for pod in reader.pods.values())
    return any(
        first in network and pod_count < network.num_addresses - _RESERVED_ADDRESSES
        for network in networks
    )
