"""The check functions of releases 0.1 and 0.2 whose gates now make their own assertions."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from rke2_acceptance.cluster.queries.findings import (
    Diagnose,
    Finding,
    Findings,
    Fix,
    Hint,
    Level,
    check_all,
)
from rke2_acceptance.cluster.queries.results import Unknown, excerpt, require_known
from rke2_acceptance.common.messages.text import sanitize
from rke2_acceptance.components.argocd.application import get_target_namespace
from rke2_acceptance.components.argocd.argocd import (
    APPLICATION_CONTROLLER,
    ARGOCD_SERVER,
    get_component_label,
)
from rke2_acceptance.components.argocd.cli import get_argocd_namespace
from rke2_acceptance.components.ceph.csi.logs import check_csi_errors_resolved
from rke2_acceptance.components.ceph.csi.volumes import RBD_DRIVER
from rke2_acceptance.components.ceph.inventory_keys import require_ceph
from rke2_acceptance.components.ceph.problems import Problems, collect_findings
from rke2_acceptance.components.cilium.agents import AGENT_LOGS, OPERATOR_LOGS
from rke2_acceptance.components.etcd.etcd import Membership, check_etcd_voter_on_every_server
from rke2_acceptance.components.etcd.majority import count_quorum
from rke2_acceptance.components.nodes.readiness import (
    CILIUM_NOT_READY_TAINT,
    build_unregistered_finding,
)
from rke2_acceptance.components.nodes.settings import require_setting
from rke2_acceptance.components.pods.placement import check_node_names_registered
from rke2_acceptance.components.pods.system_components import (
    Component,
    format_pod_state,
    select_pods,
)
from rke2_acceptance.components.preconditions.bastion import (
    BastionState,
    HostsJsonCopy,
    check_bastion_setup,
    get_bastion_hosts_json_path,
    summarize_bastion_setup,
)
from rke2_acceptance.components.secrets.at_rest import get_ceph_secret_ref
from rke2_acceptance.components.workers.agents import (
    KUBELET_KUBECONFIG_PATH,
    build_node_finding,
    check_worker_label,
    format_agent_journal_hint,
    format_taint,
)

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
    from rke2_acceptance.cluster.queries.host.files import FileStat
    from rke2_acceptance.cluster.queries.kube.namespaces import NamespaceObject
    from rke2_acceptance.cluster.queries.kube.nodes import NodeList
    from rke2_acceptance.cluster.queries.kube.pod_logs import PodLog
    from rke2_acceptance.cluster.queries.kube.pods import PodList
    from rke2_acceptance.cluster.queries.kube.storage import StorageClass

_MAX_TEXT_LENGTH: Final = 80
DEPLOYMENTS: Final = (
    "argocd-applicationset-controller",
    "argocd-dex-server",
    "argocd-notifications-controller",
    "argocd-redis",
    "argocd-repo-server",
    ARGOCD_SERVER,
)


def map_pods_to_nodes(pod_list: PodList, component: Component) -> dict[str, str]:
    """Return a mapping from the component's pod names to their nodes, for the apply log."""
    return {pod.name: pod.node or "no node" for pod in select_pods(pod_list, component)}


def check_kubelet_kubeconfig_private(file_facts: FileStat | None, node: Node) -> Findings:
    """Return a finding unless the kubelet's kubeconfig is a regular file of root, mode 0600."""
    if file_facts is None:
        return (
            build_node_finding(
                node, f"has no {KUBELET_KUBECONFIG_PATH}", hint=format_agent_journal_hint(node)
            ),
        )
    if (file_facts.kind, file_facts.user, file_facts.mode) == ("regular file", "root", 0o600):
        return ()
    observed = f"kubelet.kubeconfig is {sanitize(str(file_facts), _MAX_TEXT_LENGTH)}"
    hint = Diagnose(
        f"who changed the node's credential? On {node.name}: sudo stat {KUBELET_KUBECONFIG_PATH}"
    )
    return (
        Finding(
            observed,
            where=node.name,
            expected="expected a file owned by root, mode 0600",
            hint=hint,
        ),
    )


def check_exactly_workers_labelled(registered_nodes: NodeList, cluster: Cluster) -> Findings:
    """Return a finding for each worker without the worker label and each other node with it."""
    label = require_setting(cluster.worker_label, "worker_label")
    workers = {node.name: node for node in cluster.workers}
    findings = [
        finding
        for name, node in workers.items()
        for finding in check_worker_label(registered_nodes.find_node(name), node, cluster)
    ]
    hint = Hint("find out who labelled it, before workloads are scheduled there")
    for other in registered_nodes.nodes:
        if other.name not in workers and label in other.labels:
            name = sanitize(other.name, _MAX_TEXT_LENGTH)
            observed = (
                f"{name} has the label {label.key}={label.value} but is not a platform worker"
            )
            findings.append(Finding(observed, where=name, hint=hint))
    return tuple(findings)


def check_control_planes_tainted(registered_nodes: NodeList, cluster: Cluster) -> Findings:
    """Return a finding for each server that lacks the control-plane taint. Others are allowed."""
    expected_taint = require_setting(cluster.control_plane_taint, "control_plane_taint")
    findings: list[Finding] = []
    hint = Fix("run play 2 of `rke2-workers.yml`; until then workloads may be scheduled there")
    for node in cluster.control_planes:
        if (registered := registered_nodes.find_node(node.name)) is None:
            findings.append(build_unregistered_finding(node))
        elif expected_taint not in registered.taints:
            finding = build_node_finding(
                node, f"lacks the taint {format_taint(expected_taint)}", hint=hint
            )
            findings.append(
                Finding(
                    finding,
                    details=(f"it has {format_taint(taint)}" for taint in registered.taints),
                )
            )
    return tuple(findings)


def check_agent_taint_removed(registered: NodeList, nodes: Iterable[Node]) -> Findings:
    """Return a finding for each node that is unregistered or has Cilium's not-ready taint.

    Cilium's operator removes the taint once the agent can serve pods, which may be after the
    agent's pod and the node have become Ready.
    """
    findings: list[Finding] = []
    for node in nodes:
        if (registered_node := registered.find_node(node.name)) is None:
            findings += check_node_names_registered([node], ())
        elif any(taint.key == CILIUM_NOT_READY_TAINT for taint in registered_node.taints):
            message = f"{node.name} still has the taint {CILIUM_NOT_READY_TAINT}"
            # The operator removes the taint, so its log is relevant too.
            findings.append(
                Finding(message, where=node.name, hint=Diagnose(f"{AGENT_LOGS}\n{OPERATOR_LOGS}"))
            )
    return tuple(findings)


def check_argocd_pods_ready(pod_list: PodList, cluster: Cluster) -> Findings:
    """Return findings unless the six Deployments and the StatefulSet each have one Ready pod."""
    return tuple(
        _check_one_pod_per_component(pod_list, f"kubectl -n {get_argocd_namespace(cluster)}")
    )


def _check_one_pod_per_component(pod_list: PodList, kubectl: str) -> Iterator[Finding]:
    """Yield a finding for each component without exactly one Ready pod, and each foreign pod."""
    pods, hint = [pod for pod in pod_list.pods if not pod.finished], f"{kubectl} get pods -o wide"
    for name in (APPLICATION_CONTROLLER, *DEPLOYMENTS):
        component_pods = [pod for pod in pods if get_component_label(pod) == name]
        details = [f"{excerpt(pod.name)} is {format_pod_state(pod)}" for pod in component_pods]
        if len(component_pods) != 1:
            describe_owner = (
                f"{kubectl} describe "
                f"{'statefulset' if name == APPLICATION_CONTROLLER else 'deployment'}"
            )
            message = f"{name} has {len(component_pods)} pods"
            yield Finding(
                message,
                expected="expected 1",
                details=details,
                hint=Diagnose(f"{describe_owner} {name}"),
            )
        elif not component_pods[0].healthy:
            describe = f"{kubectl} describe pod -l app.kubernetes.io/name={name}"
            yield Finding(
                f"{name} is not Running and Ready", details=details, hint=Diagnose(describe)
            )
    for pod in pods:
        kind = "StatefulSet" if get_component_label(pod) == APPLICATION_CONTROLLER else "ReplicaSet"
        if get_component_label(pod) not in {APPLICATION_CONTROLLER, *DEPLOYMENTS}:
            yield Finding(
                f"{excerpt(pod.name)} is not one of Argo CD's seven pods", hint=Diagnose(hint)
            )
        elif kind not in pod.owners:
            yield Finding(
                f"no {kind} owns {excerpt(pod.name)}: it is not Argo CD's", hint=Diagnose(hint)
            )


def summarize_argocd_pods(pod_list: PodList) -> dict[str, Any]:
    """Return the node and state of each pod, for the apply log."""
    return {pod.name: f"{pod.node or 'no node'}, {format_pod_state(pod)}" for pod in pod_list.pods}


def check_target_namespace_active(namespace: NamespaceObject | None, cluster: Cluster) -> Findings:
    """Return a finding unless the namespace that the sync creates exists and is Active."""
    description = f"namespace {get_target_namespace(cluster)}"
    if namespace is None:
        return (Finding(f"there is no {description}", hint=Fix("sync with CreateNamespace=true")),)
    if namespace.status.phase == "Active":
        return ()
    message = f"{description} is {excerpt(namespace.status.phase)}"
    return (
        Finding(
            message, expected="expected Active", hint=Diagnose(f"kubectl describe {description}")
        ),
    )


def check_rbd_storage_class(storage_class: StorageClass | None, cluster: Cluster) -> Findings:
    """Return a finding if the RBD StorageClass is missing, and for each wrong setting.

    It must create RBD images in the inventory's pool that can be expanded and that are deleted with
    their claims.
    """
    name = f"StorageClass {require_ceph(cluster).storage_class}"
    if storage_class is None:
        return (Finding(f"{name} does not exist", hint=Fix("run the playbook ceph-csi.yml")),)
    hint = "correct kubernetes/ceph-csi/storageclass.yaml in a reviewed pull request"
    return collect_findings(
        _check_class_settings(storage_class, cluster), where=name, hint=Fix(hint)
    )


def _check_class_settings(storage_class: StorageClass, cluster: Cluster) -> Problems:
    """Yield a problem for each setting of the StorageClass that differs from the runbook."""
    if storage_class.provisioner != RBD_DRIVER:
        yield Finding(
            f"provisioner is {excerpt(storage_class.provisioner)}", expected=f"must be {RBD_DRIVER}"
        )
    if not storage_class.expands:
        yield "allowVolumeExpansion is not true"
    if storage_class.reclaim != "Delete":
        yield (
            f"reclaimPolicy is {excerpt(storage_class.reclaim)}: images stay when their claims "
            f"are deleted"
        )
    if (pool := storage_class.get_parameter("pool")) != require_ceph(cluster).pool:
        yield Finding(f"pool is {excerpt(pool)}", expected=f"must be {require_ceph(cluster).pool}")
    if not (fsid := storage_class.get_parameter("clusterID")) or fsid.startswith("<"):
        yield Finding(f"clusterID is {excerpt(fsid)}", expected="must be Ceph's fsid")
    secret = get_ceph_secret_ref(cluster)
    for step in ("provisioner", "node-stage"):
        key = f"csi.storage.k8s.io/{step}-secret"
        namespace = storage_class.get_parameter(f"{key}-namespace")
        name = storage_class.get_parameter(f"{key}-name")
        reference = f"{namespace}/{name}"
        if reference != f"{secret.namespace}/{secret.name}":
            yield Finding(
                f"its {step} Secret is {excerpt(reference)}", expected=f"must be {secret}"
            )


def summarize_storage_class(storage_class: StorageClass | None) -> dict[str, Any]:
    """Return the settings of the StorageClass to record in the apply log."""
    if storage_class is None:
        return {}
    return {
        "provisioner": storage_class.provisioner,
        "allowVolumeExpansion": storage_class.expands,
        "reclaimPolicy": storage_class.reclaim,
        "volumeBindingMode": storage_class.binding,
        "clusterID": storage_class.get_parameter("clusterID"),
        "pool": storage_class.get_parameter("pool"),
    }


def _check_hosts_json_exists(hosts_copy: HostsJsonCopy | None, cluster: Cluster) -> Findings:
    """Return a finding unless hosts.json on the bastion is a non-empty regular file.

    Its content is checked where it is rendered.
    """
    if hosts_copy and hosts_copy.kind == "regular file":
        return ()
    message = (
        f"hosts.json is a {excerpt(hosts_copy.kind)}" if hosts_copy else "hosts.json does not exist"
    )
    hint = "render hosts.json there or copy the workstation's over, and record which"
    return (
        Finding(
            message,
            where=cluster.admin_host,
            details=[get_bastion_hosts_json_path(cluster)],
            hint=Fix(hint),
        ),
    )


def check_bastion_provisioned(state: BastionState, cluster: Cluster) -> Findings:
    """Return a finding for each missing or wrong item on the bastion, and each leftover."""
    return check_all(
        lambda: check_bastion_setup(state, cluster),
        lambda: _check_hosts_json_exists(require_known(state.hosts_json), cluster),
    )


def summarize_bastion_state(state: BastionState) -> dict[str, Any]:
    """Return the facts to record: the checkout's HEAD, tool versions and hosts.json's origin."""
    hosts = state.hosts_json
    provenance = (
        {} if isinstance(hosts, Unknown) else hosts.provenance if hosts else {"there": False}
    )
    return summarize_bastion_setup(state) | {"hosts.json": provenance}


def check_etcd_tolerates_member_loss(membership: Membership, cluster: Cluster) -> Findings:
    """Return findings unless every server has a healthy voter and quorum survives losing one."""
    findings = check_etcd_voter_on_every_server(membership, cluster)
    voters = len(cluster.etcd_nodes)
    needed = count_quorum(min_voters=voters)
    if findings or voters - 1 >= needed:
        return findings
    observed = f"etcd has {voters} healthy voting members and needs {needed} for quorum"
    return (Finding(observed, expected="so no server may be stopped"),)


def list_unresolved_csi_errors(logs: Sequence[PodLog], names: Iterable[str]) -> Findings:
    """Return F2.e's failures without its warnings, on which the test of 0.1 would fail."""
    findings = check_csi_errors_resolved(logs, names)
    return tuple(finding for finding in findings if finding.level is not Level.WARN)
