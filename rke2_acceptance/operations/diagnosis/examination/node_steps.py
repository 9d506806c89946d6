"""Examines a node through the API: its events, its taints and the pods of its network."""

import re
from typing import Final

from rke2_acceptance.cluster.queries.findings import Fix
from rke2_acceptance.cluster.queries.kube.model import Reference
from rke2_acceptance.cluster.queries.kube.nodes import STARTUP_TAINT
from rke2_acceptance.cluster.queries.kube.workloads import WORKLOAD_KINDS, DaemonSet, Job
from rke2_acceptance.common.messages.text import format_first_names
from rke2_acceptance.components.nodes.readiness import NOT_READY_TAINTS
from rke2_acceptance.operations.diagnosis import state_rules
from rke2_acceptance.operations.diagnosis.examination.steps import (
    Step,
    is_node_silent,
    lead_to_pods,
    lead_to_ready_pods,
    lead_to_replicas,
    match_pods,
)
from rke2_acceptance.operations.diagnosis.examination.subjects import Kind, Subject
from rke2_acceptance.operations.diagnosis.sandboxes import CNI_AGENT, MULTUS
lazy from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
lazy from rke2_acceptance.cluster.queries.kube.pod_model import SchedulingRules
lazy from rke2_acceptance.cluster.queries.kube.pods import PodSummary
lazy from rke2_acceptance.operations.diagnosis.examination.object_reader import ObjectReader

KUBE_PROXY: Final = re.compile(r"kube-system/kube-proxy(-.*)?")
_CLOUD_TAINT: Final = "node.cloudprovider.kubernetes.io/uninitialized"
_CLOUD_CONTROLLER: Final = re.compile(r"(?!.*kube-vip).*(cloud-(controller|provider)|-cpi|-ccm).*")
_CNI_INSTALLER: Final = re.compile(r".*/helm-install-.*(canal|calico|cilium|flannel|multus)(-crd)?")
_CALICO_OPERATOR: Final = re.compile(r".*/tigera-operator")
_NETWORK_NOT_READY: Final = re.compile(r"NetworkReady=false|NetworkPluginNotReady|\bcni\b")
_PRESSURE_REASONS: Final = frozenset({"FreeDiskSpaceFailed", "ImageGCFailed", "SystemOOM"})
_ADDRESS_REASONS: Final = frozenset({"CIDRNotAvailable", "CIDRAssignmentFailed"})


def is_network_pod(pod: PodSummary) -> bool:
    """Return whether the pod sets up the pod network, and so does not depend on it."""
    patterns = (CNI_AGENT, KUBE_PROXY, _CNI_INSTALLER, _CALICO_OPERATOR, _CLOUD_CONTROLLER)
    return any(pattern.fullmatch(pod.workload) for pattern in patterns)


def examine_node(reader: ObjectReader, name: str) -> Step | None:
    """Return why a Node is gone, or what keeps it from being Ready although its kubelet reports."""
    step = Step(
        f"node {name}",
        (f"H16.not-ready {name}", f"H16.condition {name}"),
        has_failed=False,
        node=name,
    )
    node = reader.nodes.get(name)
    if node is None:
        _quote_events(reader, name, step, frozenset({"DeletingNode"}))
        return step
    if is_node_silent(reader, name):
        return None
    if _lacks_network(node):
        if not node.pod_cidrs:
            _quote_events(reader, name, step, _ADDRESS_REASONS)
        step.leads.append(Subject(Kind.STATE, name))
        agents = _list_cni_agents(reader, name)
        if not agents:
            step.has_failed = True
            step.notes.append(f"{name} has no pod of a CNI that RKE2 bundles")
        if not step.quotes:
            step.leads += [Subject(Kind.NETWORK, name), *lead_to_ready_pods(agents)]
            step.leads.append(Subject(Kind.TAINT, name))
            step.leads.append(Subject(Kind.COMPONENT, "cilium-operator", name))
    elif node.status.find("DiskPressure", "True") or node.status.find("MemoryPressure", "True"):
        step.has_failed = True
        _quote_events(reader, name, step, _PRESSURE_REASONS)
    return step


def examine_state(reader: ObjectReader, name: str) -> Step | None:
    """Return the first thing that the rules on state find about a node, if they find any."""
    nodes = reader.nodes.values()
    findings = [row for row in state_rules.check_shared_addresses(nodes) if row.where == name]
    if reader.nodes.get(name) in state_rules.list_newer_kubelets(nodes):
        findings += state_rules.check_version_skew(nodes)
    if name in state_rules.list_nodes_without_proxy(reader.ctx):
        findings += state_rules.check_service_proxy(reader.ctx)
    if not findings:
        return None
    finding = findings[0]
    causes = (finding.cause or finding.id,)
    return Step(f"node {name}", causes, node=name, suspect=finding.observed, fix=finding.fix)


def _list_cni_agents(reader: ObjectReader, node: str) -> list[PodSummary]:
    """Return the CNI's pods on a node, without its installer, whose name ends in the same way."""
    return [pod for pod in match_pods(reader, CNI_AGENT, node) if pod.owner == "DaemonSet"]


def _lacks_network(node: RegisteredNode) -> bool:
    """Return whether the node's conditions or taints say that its CNI is not ready."""
    if not_ready := node.status.find("Ready", "False"):
        return bool(_NETWORK_NOT_READY.search(not_ready.message))
    has_taint = any(taint.key.endswith("cilium.io/agent-not-ready") for taint in node.taints)
    return has_taint or node.status.find("NetworkUnavailable", "True") is not None


def _quote_events(reader: ObjectReader, name: str, step: Step, reasons: frozenset[str]) -> None:
    """Add the node's events that have one of these reasons. Some of them are not warnings."""
    events = step.read_events(reader, "Node", Reference(name))
    selector = Reference(f"involvedObject.name={name}", "default")
    command = selector.kubectl("get", "events", "--field-selector")
    step.add_messages(
        "event", [event.summary for event in events if event.reason in reasons], command
    )


def examine_network(reader: ObjectReader, node: str) -> Step:
    """Lead to the node's broken network pods, or else to whatever should have created them."""
    step = Step("", has_failed=False, leads=[Subject(Kind.STATE, node)])
    agents = _list_cni_agents(reader, node)
    for pods in (agents, match_pods(reader, MULTUS, node), match_pods(reader, KUBE_PROXY, node)):
        step.leads += lead_to_pods(reader, pods)
    if agents:
        return step
    daemon_sets = [
        item for item in reader.list_objects(DaemonSet) if CNI_AGENT.fullmatch(str(item))
    ]
    installers = [job for job in reader.list_objects(Job) if _CNI_INSTALLER.fullmatch(str(job))]
    operators = [
        item
        for item in reader.list_objects(*WORKLOAD_KINDS)
        if _CALICO_OPERATOR.fullmatch(str(item))
    ]
    owners = (*daemon_sets, *installers, *operators)
    step.leads += [Subject(Kind.WORKLOAD, str(owner)) for owner in owners]
    step.leads += lead_to_ready_pods(match_pods(reader, _CALICO_OPERATOR))
    return step


def examine_taint(reader: ObjectReader, name: str) -> Step | None:
    """Lead from the taint of an uninitialized node to the controller that should remove it."""
    taints = reader.nodes[name].taints if name in reader.nodes else ()
    keys = [taint.key for taint in taints if _awaits_controller(taint.key)]
    if not keys:
        return None
    key = _CLOUD_TAINT if _CLOUD_TAINT in keys else keys[0]
    step = Step(f"taint {key}", (f"taint {key}",))
    step.fix = (
        Fix("Read that controller's log. Removing the taint does not initialize the node."),
    )
    if key != _CLOUD_TAINT:
        step.suspect = f"the controller that removes the taint {key} has not done so"
        return step
    pods = [pod for pod in match_pods(reader, _CLOUD_CONTROLLER) if not pod.runs_to_completion]
    owners = [*reader.list_objects(*WORKLOAD_KINDS), *reader.list_objects(Job)]
    names = list(filter(_CLOUD_CONTROLLER.fullmatch, map(str, owners)))
    step.leads += lead_to_replicas(reader, pods)
    step.leads += [Subject(Kind.WORKLOAD, name) for name in names]
    step.leads += lead_to_ready_pods(pods)
    if pods or names:
        step.suspect = f"the cloud controller manager has not removed the taint {key}"
    else:
        step.suspect = f"the taint {key} stays, because no cloud controller manager was found"
        step.fix = (
            Fix(
                "Install the cloud provider's controller manager, with a toleration of that "
                "taint. If there is no cloud provider, remove `cloud-provider-name` and "
                "`disable-cloud-controller` from RKE2's configuration."
            ),
        )
    return step


def _awaits_controller(key: str) -> bool:
    """Return whether a cloud provider or a driver removes this taint from a new node."""
    return bool(STARTUP_TAINT.fullmatch(key)) and key not in NOT_READY_TAINTS


def is_temporary_taint(key: str) -> bool:
    """Return whether a controller sets and removes this taint, so that nobody should by hand."""
    return key.startswith("node.kubernetes.io/") or bool(STARTUP_TAINT.fullmatch(key))


def explain_placement(reader: ObjectReader, rules: SchedulingRules, step: Step) -> None:
    """If taints keep a pod off every node, lead to their cause or name them as the cause.

    The taints are read from the Nodes, because newer schedulers no longer name them.
    """
    nodes = list(reader.nodes.values())
    candidates = [node for node in nodes if rules.selects(node)] or nodes
    blocking = {
        node.name: [taint.key for taint in rules.list_blocking_taints(node)] for node in candidates
    }
    if not all(blocking.values()):
        return
    temporary = {
        name: keys for name, keys in blocking.items() if all(map(is_temporary_taint, keys))
    }
    for name, keys in temporary.items():
        kind = Kind.TAINT if any(map(_awaits_controller, keys)) else Kind.NODE
        step.leads.append(Subject(kind, name))
    distinct = sorted({key for keys in (temporary or blocking).values() for key in keys})
    names = format_first_names(distinct, 3)
    step.suspect = f"every node has a taint that {step.label} does not tolerate: {names}"
    if temporary:
        step.fix = (Fix("Repair or uncordon the nodes. Do not remove the taint by hand."),)
        codes = ("H16.not-ready", "H16.cordoned", "H16.condition")
        step.causes += tuple(f"{code} {next(iter(temporary))}" for code in codes)
    else:
        step.fix = (Fix("Add a node without such a taint, or give the workload a toleration."),)
