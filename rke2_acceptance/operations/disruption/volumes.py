"""Checks that no volume depends on a node that is about to go down."""

from rke2_acceptance.cluster.queries.findings import (
    Diagnose,
    Finding,
    Findings,
)
from rke2_acceptance.cluster.queries.kube.custom_resources import LonghornVolume
from rke2_acceptance.cluster.queries.kube.named_objects import format_kubectl, read_list
from rke2_acceptance.cluster.queries.kube.nodes import Nodes
from rke2_acceptance.cluster.queries.kube.objects import build_list_request
from rke2_acceptance.cluster.queries.requests import (
    HttpResponse,
)
from rke2_acceptance.components.control_plane.outage import Mounts, check_no_volumes_mounted
from rke2_acceptance.operations.disruption.api_reads import read_api
lazy from rke2_acceptance.cluster.queries.context import Context
lazy from rke2_acceptance.cluster.queries.query import Query
lazy from rke2_acceptance.operations.disruption.model import Disruption


def check_mounted_volumes(ctx: Context, disruption: Disruption) -> Query[Findings]:
    """Return a finding for each node on which `rke2-killall.sh` would unmount a pod's volume."""
    mount_tables = yield [ctx.query(Mounts).for_node.subquery(node) for node in disruption.nodes]
    return tuple(
        Finding(finding).copy_with(observed="rke2-killall.sh would unmount volumes that pods use")
        for mounts in mount_tables
        for finding in check_no_volumes_mounted(mounts)
    )


def check_longhorn_volumes(ctx: Context, disruption: Disruption) -> Query[Findings]:
    """Return a finding for each Longhorn volume that lacks replicas, if there is Longhorn."""
    request = build_list_request(ctx.cluster, LonghornVolume.path)
    result = yield read_api(ctx, disruption, request)
    if isinstance(result, HttpResponse) and result.status == 404:
        ctx.facts["left_out"] = {"replicated volumes": "this cluster has no Longhorn"}
        return ()
    # A node that is down degrades every volume with a replica on it, until the node is repaired.
    is_down = disruption.may_be_broken and (yield _is_down(ctx, disruption))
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


def _is_down(ctx: Context, disruption: Disruption) -> Query[bool]:
    """Return whether the node is not Ready or no longer registered."""
    registered = yield ctx.query(Nodes).node_object.subquery(disruption.node)
    return registered is None or registered.ready_status != "True"
