"""H20: volumes are bound, attached and not full, and Ceph's driver runs and reaches Ceph."""

from collections.abc import Iterator
from datetime import datetime
from typing import Any, Final

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries.context import Measurement, node_cause
from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level, Urgency, declare_steps
from rke2_acceptance.cluster.queries.host.tcp import Ports
from rke2_acceptance.cluster.queries.kube import objects
from rke2_acceptance.cluster.queries.kube.custom_resources import LonghornVolume
from rke2_acceptance.cluster.queries.kube.lists import (
    get_first_page,
    get_objects,
    get_pods,
    is_kind_absent,
)
from rke2_acceptance.cluster.queries.kube.model import Reference, decode
from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
from rke2_acceptance.cluster.queries.kube.pods import PodList
from rke2_acceptance.cluster.queries.kube.storage import (
    Claim,
    KubeletSummary,
    PersistentVolume,
    StorageClass,
    VolumeAttachment,
)
from rke2_acceptance.cluster.queries.kube.workloads import DaemonSet
from rke2_acceptance.cluster.queries.results import excerpt
from rke2_acceptance.cluster.queries.subjects import Kind, Subject
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.messages.text import format_age
from rke2_acceptance.components.nodes.kubelets import query_kubelets
from rke2_acceptance.components.pods.system_components import (
    CSI_NODE_PLUGIN,
    Components,
    check_csi_pods_running,
    list_csi_plugin_nodes,
)
from rke2_acceptance.operations.diagnosis.causes import workload_cause
from rke2_acceptance.operations.health import api_findings
from rke2_acceptance.operations.health.api_findings import (
    get_level_for_age,
    has_lasted,
    is_recent,
    needs_api,
    seconds_since,
)
from rke2_acceptance.operations.health.checks.pods import is_starting
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.requests import Result
lazy from rke2_acceptance.operations.health.context import HealthContext

_MONITORS_CAUSE: Final = "ceph monitors"

_DRIVER: Final = "ceph-csi-rbd"
_DRIVER_CAUSES: Final = tuple(
    workload_cause(f"kube-system/{_DRIVER}-{part}") for part in ("provisioner", "nodeplugin")
)
_STORAGE_CAUSES: Final = (*_DRIVER_CAUSES, _MONITORS_CAUSE)
_CLAIM_ERRORS: Final = ("ControllerResizeError", "NodeResizeError", "ModifyVolumeError")


def _list_targets(cluster: Cluster) -> tuple[str, ...]:
    """Return `host/port` for every port of every Ceph monitor in the inventory."""
    ceph = cluster.ceph if cluster.has(Part.CEPH) else None
    return tuple(f"{host}/{port}" for host in ceph.monitors for port in ceph.ports) if ceph else ()


def _check_any_driver(ctx: HealthContext) -> Iterator[Finding]:
    """Yield the problems of a driver in any namespace. H30 checks its other controllers."""
    plugins = [
        pod
        for pod in get_pods(ctx)
        if pod.owner == "DaemonSet" and "cephcsi" in pod.programs and not pod.finished
    ]
    if not plugins:
        message = "no node runs the Ceph CSI node plugin, so Ceph volumes cannot be mounted"
        diagnose = ("kubectl get csidrivers,daemonsets -A",)
        yield Finding(message, code="H20.driver", where="ceph-csi", diagnose=diagnose)
    for pod in plugins:
        if not (pod.ready or is_starting(ctx, pod)):
            yield Finding(
                f"the Ceph CSI node plugin on {pod.node} is not Ready",
                code="H20.driver",
                where=pod.workload,
                diagnose=(pod.kubectl("describe", "pod"),),
                cause=workload_cause(pod.workload),
                symptom_of=(node_cause(pod.node),),
                subjects=[Subject(Kind.POD, str(pod)), Subject(Kind.WORKLOAD, pod.workload)],
            )
    if ctx.cluster.ceph is None:
        ctx.leave_out("Ceph's monitors", "the inventory has no `ceph` table", "H20.monitors")
        return
    users = {pod.node for pod in plugins}
    yield from ctx.for_each_node(
        (node for node in ctx.cluster.nodes if node.name in users), _check_monitors
    )


def _check_monitors(ctx: HealthContext, node: Node) -> Iterator[Finding]:
    """Yield a failure if the node reaches no monitor on some port, or a warning if only some.

    Ceph's clients need only one monitor, and fall back to another one by themselves.
    """
    ceph, targets = ctx.cluster.ceph, _list_targets(ctx.cluster)
    if ceph is None or not targets or ctx.cluster.is_api_only:
        return
    closed = ctx.query(Ports).find_closed(node.name, targets, ctx.limits.ceph_port)
    if not closed:
        return
    blocked = [
        str(port)
        for port in ceph.ports
        if all(f"{host}/{port}" in closed for host in ceph.monitors)
    ]
    owner = "the gateway's" if ctx.cluster.gateway else "the node's"
    first_target = next(iter(closed)).replace("/", " ")
    yield Finding(
        (
            f"no Ceph monitor is reachable on port {' or '.join(blocked)}"
            if blocked
            else "some of the Ceph monitors are unreachable"
        ),
        code="H20.monitors",
        where=node.name,
        level=Level.FAIL if blocked else Level.WARN,
        details=tuple(f"{target.replace('/', ':')}: {reason}" for target, reason in closed.items()),
        diagnose=(f"on {node.name}: nc -vz -w {ctx.limits.ceph_port:g} {first_target}",),
        fix=declare_steps(
            Effect.HARMLESS,
            f"Check the monitors, and {owner} link, routes and rules for the Ceph network.",
        ),
        cause=_MONITORS_CAUSE if blocked else "some ceph monitors",
    )


@needs_api
def check_volumes(ctx: HealthContext) -> Iterator[Finding]:
    """Yield the claims that are not bound, and the volumes that cannot be attached or deleted."""
    # Each kind is checked by itself, because a user may be allowed to read only some of them.
    yield from _check_longhorn_volumes(ctx)
    yield from _check_claims(ctx)
    yield from _check_persistent_volumes(ctx)
    yield from _check_attachments(ctx)


@needs_api
def _check_claims(ctx: HealthContext) -> Iterator[Finding]:
    """Yield the claims that are lost, or stay Pending or Terminating."""
    modes = {
        storage_class.metadata.name: storage_class.binding
        for storage_class in get_objects(ctx, StorageClass)
    }
    claims = get_objects(ctx, Claim)
    ctx.record(Measurement("claims", len(claims)))
    for claim in claims:
        name = claim.metadata
        phase = claim.phase
        is_overdue = phase == "Pending" and not is_recent(ctx, name.exists_since)
        if is_overdue and modes.get(claim.spec.storage_class_name or "") == "WaitForFirstConsumer":
            has_consumer = "volume.kubernetes.io/selected-node" in name.annotations
            is_overdue = has_consumer and has_lasted(ctx, f"{name} is being provisioned")
        if is_overdue or phase == "Lost":
            fields = {"cause": f"claim {name}", "symptom_of": _STORAGE_CAUSES}
            yield _build_finding(
                "H20.claim",
                "pvc",
                name,
                f"the claim is {phase}",
                subjects=[Subject(Kind.CLAIM, str(name))],
                **fields,
            )
        yield from _check_claim_conditions(ctx, claim)
        age = seconds_since(ctx, name.deletion_due or ctx.now)
        if claim.deleting and age > ctx.limits.stuck_deletion:
            yield _build_finding(
                "H20.terminating",
                "pvc",
                name,
                f"the claim has been Terminating for {format_age(age)}",
                level=get_level_for_age(ctx, age),
                urgency=Urgency.AT_RISK,
                cause=f"claim {name}",
            )


def _check_claim_conditions(ctx: HealthContext, claim: Claim) -> Iterator[Finding]:
    """Yield a warning if the claim's volume has failed to grow or to change for some time."""
    for kind in _CLAIM_ERRORS:
        error = claim.status.find(kind, "True")
        if error and not is_recent(ctx, error.last_transition_time or claim.metadata.exists_since):
            yield _build_finding(
                "H20.resize",
                "pvc",
                claim.metadata,
                f"the claim has the condition {kind}",
                level=Level.WARN,
                details=(excerpt(error.message),) if error.message else (),
                symptom_of=_STORAGE_CAUSES,
            )
            return


@needs_api
def _check_persistent_volumes(ctx: HealthContext) -> Iterator[Finding]:
    """Yield the PersistentVolumes that have failed or are stuck."""
    for volume in get_objects(ctx, PersistentVolume):
        yield from _check_volume(ctx, volume)


@needs_api
def _check_attachments(ctx: HealthContext) -> Iterator[Finding]:
    """Yield the volumes that cannot be attached or detached."""
    for attachment in get_objects(ctx, VolumeAttachment):
        if error := attachment.status.attach_error or attachment.status.detach_error:
            verb = "attached" if attachment.status.attach_error else "detached"
            yield _build_finding(
                "H20.attachment",
                "volumeattachment",
                attachment.metadata,
                f"the volume cannot be {verb}: {error.message}",
                symptom_of=(node_cause(attachment.spec.node_name), *_STORAGE_CAUSES),
                subjects=[Subject(Kind.ATTACHMENT, str(attachment.metadata))],
            )


@needs_api
def _check_longhorn_volumes(ctx: HealthContext) -> Iterator[Finding]:
    """Yield the Longhorn volumes that lack replicas. Their claims stay Bound all the same."""
    if is_kind_absent(ctx, get_first_page(ctx, LonghornVolume.path)):
        return
    for volume in get_objects(ctx, LonghornVolume):
        status = volume.status
        if volume.deleting or status.robustness not in {"faulted", "degraded"}:
            continue
        claim = Reference(status.claim.pvc_name, status.claim.namespace)
        if status.robustness == "faulted":
            level = Level.FAIL
            cause = f"claim {claim}" if claim.name else ""
            fix = (
                "Bring back a node or disk with one of its replicas. Do not delete any replica. "
                "If all of them are gone for good, restore the volume from a Longhorn backup."
            )
        else:
            # Rebuilding a large replica takes hours, and the volume works meanwhile.
            age = ctx.measure_duration(f"{volume} is degraded").total_seconds()
            if status.last_degraded_at:
                age = seconds_since(ctx, datetime.fromisoformat(status.last_degraded_at))
            level = get_level_for_age(ctx, age)
            cause = "degraded Longhorn volumes"
            fix = "Let Longhorn rebuild the replica, which needs a node with enough free space."
        yield _build_finding(
            "H20.replicas",
            "volumes.longhorn.io",
            volume.metadata,
            f"the Longhorn volume is {status.robustness}",
            level=level,
            details=(f"it holds the data of the claim {claim}",) if claim.name else (),
            fix=(fix,),
            cause=cause,
        )
    yield from _check_longhorn_volumes_exist(ctx)


def _check_longhorn_volumes_exist(ctx: HealthContext) -> Iterator[Finding]:
    """Yield the claims that are still Bound although Longhorn no longer has their volume."""
    existing = {volume.name for volume in get_objects(ctx, LonghornVolume)}
    for volume in get_objects(ctx, PersistentVolume):
        csi = volume.spec.csi
        if csi.driver != "driver.longhorn.io" or csi.volume_handle in existing:
            continue
        # The two lists are not read at the same moment, so a new volume can be in only one.
        age = seconds_since(ctx, volume.metadata.exists_since)
        if volume.status.phase == "Bound" and age > ctx.limits.kubectl:
            claim = volume.spec.claim_ref
            yield _build_finding(
                "H20.volume-gone",
                "pvc",
                claim,
                f"the claim is Bound, but its Longhorn volume {csi.volume_handle} does not exist",
                diagnose=(claim.kubectl("describe", "pvc"), "kubectl get volumes.longhorn.io -A"),
                cause=f"claim {claim}",
            )


def _check_volume(ctx: HealthContext, volume: PersistentVolume) -> Iterator[Finding]:
    """Yield a finding if the PersistentVolume has failed, or is stuck Pending or Released."""
    name, status = volume.metadata, volume.status
    details = (status.message,) if status.message else ()
    since = status.last_phase_transition_time or name.exists_since
    if status.phase == "Failed" or (status.phase == "Pending" and not is_recent(ctx, since)):
        yield _build_finding(
            "H20.volume",
            "pv",
            name,
            f"the volume is {status.phase}",
            details=details,
            subjects=[Subject(Kind.VOLUME, str(name))],
        )
    is_due = status.phase == "Released" and volume.spec.reclaim_policy == "Delete"
    if is_due and (age := seconds_since(ctx, since)) > ctx.limits.stuck_deletion:
        message = "the volume is Released but has not been deleted"
        fields = {"level": get_level_for_age(ctx, age), "urgency": Urgency.AT_RISK}
        yield _build_finding(
            "H20.released",
            "pv",
            name,
            message,
            details=details,
            subjects=[Subject(Kind.VOLUME, str(name))],
            **fields,
        )


@needs_api
def check_ceph_driver(ctx: HealthContext) -> Iterator[Finding]:
    """Yield the problems of the Ceph driver's pods and connections, if the cluster uses it."""
    if not ctx.applies("the Ceph driver", Part.CEPH, "H20.driver", "H20.monitors"):
        return
    if not ctx.cluster.has(Part.RUNBOOK_SITE):
        yield from _check_any_driver(ctx)
        return
    pods = ctx.query(Components).csi().pods
    if not pods and all(
        storage_class.provisioner != "rbd.csi.ceph.com"
        for storage_class in get_objects(ctx, StorageClass)
    ):
        return
    for pod in (pod for pod in pods if pod.finished):
        yield Finding(
            f"pod {pod.name} has ended but was not removed",
            code="H20.ended-pod",
            where=_DRIVER,
            level=Level.WARN,
            urgency=Urgency.AT_RISK,
            fix=(Fix(Reference(pod.name, pod.namespace).kubectl("delete", "pod")),),
        )
    listed = {node.name for node in ctx.cluster.nodes}
    current = tuple(
        pod
        for pod in pods
        if not pod.finished and (pod.node in listed or CSI_NODE_PLUGIN.label not in pod.labels)
    )
    unhealthy = [pod for pod in current if not pod.healthy]
    is_starting = unhealthy and all(pod.since and is_recent(ctx, pod.since) for pod in unhealthy)
    if not is_starting or has_lasted(ctx, "the driver is starting"):
        plugin_nodes = list_csi_plugin_nodes(
            ctx.cluster,
            lambda: get_objects(ctx, DaemonSet),
            lambda: get_objects(ctx, RegisteredNode),
        )
        yield from ctx.from_gate(
            "H20.driver",
            _DRIVER,
            lambda: check_csi_pods_running(PodList(current), ctx.cluster, plugin_nodes),
            symptom_of=_DRIVER_CAUSES,
        )
    users = {pod.node for pod in current}
    yield from ctx.for_each_node(
        (node for node in ctx.cluster.nodes if node.name in users), _check_monitors
    )


@needs_api
def check_free_space(ctx: HealthContext) -> Iterator[Finding]:
    """Yield the mounted volumes that are running out of space or inodes."""
    nodes = {pod.node for pod in get_pods(ctx) if pod.claims and pod.phase == "Running"}
    nodes = set(filter(ctx.includes, nodes))
    read_only = {
        str(claim.metadata)
        for claim in get_objects(ctx, Claim)
        if claim.spec.access_modes == ("ReadOnlyMany",)
    }
    lowest: dict[str, float] = {}

    def check_node(result: Result) -> Iterator[Finding]:
        summary = objects.parse_response(result, lambda text: decode(text, KubeletSummary))
        for usage in (usage for pod in summary.pods for usage in pod.volume):
            if not (claim := usage.pvc_ref) or str(claim) in read_only:
                continue
            for resource, free, used, total in (
                ("space", usage.available_bytes, usage.used_bytes, usage.capacity_bytes),
                ("inodes", usage.inodes_free, usage.inodes_used, usage.inodes),
            ):
                # Block volumes and some file systems report no usage.
                if used and total:
                    percent = 100 * free / total
                    lowest[resource] = min(percent, lowest.get(resource, percent))
                    yield from _check_percent_free(ctx, claim, resource, percent)

    for node, result in query_kubelets(ctx, "stats/summary", nodes):
        explanations = node_cause(node), f"H34.unreachable {node}"
        yield from ctx.isolate(node, check_node(result), symptom_of=explanations)
    for resource, percent in lowest.items():
        limit = ctx.limits.volume_free_percent
        ctx.record(
            Measurement(f"volume_{resource}_free", percent, "percent", "", limit, trend=True)
        )


def _check_percent_free(
    ctx: HealthContext, claim: Reference, resource: str, percent: float
) -> Iterator[Finding]:
    """Yield a finding if the claim's volume has too little free space or too few inodes."""
    warning, failure = ctx.limits.volume_free_warning_percent, ctx.limits.volume_free_percent
    if percent < max(warning, failure):
        yield _build_finding(
            "H20.space" if resource == "space" else "H20.inodes",
            "pvc",
            claim,
            f"the volume has {int(percent)} % of its {resource} free",
            level=Level.FAIL if percent < failure else Level.WARN,
            expected=f"expected at least {warning:g} %",
            fix=(
                "Delete data you no longer need, or enlarge the claim, in Git or with:",
                claim.kubectl("edit", "pvc"),
            ),
            cause=f"claim {claim}",
        )


def _build_finding(code: str, kind: str, name: Reference, message: str, **fields: Any) -> Finding:
    """Return a finding without a namespace, because storage problems count for tenants too."""
    return api_findings.build_object_finding(code, kind, name, message, namespace="", **fields)
