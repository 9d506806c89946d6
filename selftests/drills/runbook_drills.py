"""The built-in drills with the arguments that their gates in tests/ pass."""

from rke2_acceptance.cluster.queries.commands import UNIT_KUBECTL
from rke2_acceptance.components.argocd.drift import DriftDrill
from rke2_acceptance.components.control_plane.outage import ControlPlaneOutage
from rke2_acceptance.components.nodes.api import Api, check_api_ready
from rke2_acceptance.components.nodes.network import Network, check_no_packet_loss
from rke2_acceptance.components.restore_drill.restore import RestoreDrill
from rke2_acceptance.components.vip.failover import VipFailover
from rke2_acceptance.components.workers.drain_drill import WorkerDrain
from rke2_acceptance.components.workers.reboot_drill import WorkerReboot


def build_failover(context):
    cluster, limits = context.cluster, context.cluster.limits
    return VipFailover(
        context,
        stop="systemctl stop keepalived.service",
        start="systemctl start keepalived.service",
        moves_within=limits.vip_failover,
        meanwhile=[
            lambda: check_api_ready(Api(cluster, context.client).readyz_through_vip(), cluster),
            lambda: check_no_packet_loss(Network(cluster, context.client).ping_vip()),
        ],
        longest_outage=limits.outage_longest,
        outage_within=limits.outage_window,
        undo_after=limits.undo_failover,
    )


def build_outage(context, name=None, drill_class=ControlPlaneOutage):
    limits = context.cluster.limits
    return drill_class(
        context,
        target_name=name,
        down_for=limits.outage_watch,
        longest_outage=limits.outage_longest,
        outage_within=limits.outage_window,
        back_within=limits.peer_rejoin,
        undo_after=limits.undo_outage,
    )


def build_restore(context, snapshot):
    limits = context.cluster.limits
    return RestoreDrill(
        context,
        snapshot,
        reset_within=limits.cluster_reset,
        first_start_within=limits.api_port_open,
        rejoin_within=limits.peer_rejoin,
    )


def build_drain(context, record, node="first agent"):
    limits = context.cluster.limits
    options = f"--ignore-daemonsets --delete-emptydir-data --timeout={limits.drain:g}s"
    return WorkerDrain(
        context,
        record,
        node=node,
        drain=lambda node: f"{UNIT_KUBECTL} drain {node} {options}",
        uncordon=lambda node: f"{UNIT_KUBECTL} uncordon {node}",
        drained_within=limits.drain,
        replicas_within=limits.replicas_back,
        undo_after=limits.undo_drain,
    )


def build_reboot(context, record, node="second agent"):
    limits = context.cluster.limits
    return WorkerReboot(
        context,
        record,
        node=node,
        reboot="systemctl reboot",
        ready_within=limits.reboot,
        settled_within=limits.reboot_residue,
    )


def build_drift(context, record):
    within = context.cluster.limits.argocd_self_heal
    return DriftDrill(context, record, config_map="drift-check", heals_within=within)
