"""C.6 and F6-2: one control plane is taken away, and the API through the VIP survives."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from rke2_acceptance.components.control_plane.mounts import Mounts, check_no_volumes_mounted
from rke2_acceptance.components.control_plane.ports import (
    KILL_MODE_EXPLANATION,
    Ports,
    check_server_ports_closed,
    check_server_ports_open,
)
from rke2_acceptance.components.etcd.etcd import Etcd, check_etcd_tolerates_member_loss
from rke2_acceptance.components.etcd.status import (
    EtcdStatus,
    check_etcd_members_caught_up,
    check_etcd_voter_condition,
)
from rke2_acceptance.components.nodes.api import Api, check_api_ready
from rke2_acceptance.components.vip.vip import Vip
from rke2_acceptance.drills.availability.allowance import AllowedGap
from rke2_acceptance.drills.placeholders import make_placeholder_node
from rke2_acceptance.drills.run_drill import Drill, DrillMessages
from rke2_acceptance.drills.step import Step
from rke2_acceptance.drills.units import RKE2_SERVER_UNIT
from rke2_acceptance.inventory.cluster import StopMethod
from rke2_acceptance.queries.findings import Finding, check_all
from rke2_acceptance.queries.kube.nodes import Nodes
from rke2_acceptance.queries.results import require_known

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rke2_acceptance.drills.context import DrillContext
    from rke2_acceptance.drills.undo import Undo
    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.queries.findings import Findings
    from rke2_acceptance.queries.requests import Client

_KILLALL_SCRIPT = "/usr/local/bin/rke2-killall.sh"


def build_server_stop_steps(node: Node, cluster: Cluster) -> list[Step]:
    """The changes that take a server away, by the inventory's stop method."""
    limit = cluster.limits.server_stop
    steps = [Step("stop rke2-server", node, f"systemctl stop {RKE2_SERVER_UNIT}", limit)]
    if cluster.stop_method is StopMethod.KILLALL:
        steps.append(Step("end its containers", node, _KILLALL_SCRIPT, limit, display_text=""))
    return steps


def build_server_start_step(node: Node, cluster: Cluster) -> Step:
    """The change that starts a server; its start is waited for apart."""
    argv = f"systemctl --no-block start {RKE2_SERVER_UNIT}"
    return Step("start rke2-server", node, argv, cluster.limits.command)


def check_killall_is_safe(node: Node, cluster: Cluster, client: Client) -> Findings:
    """The volumes that forbid this stop method: killall would tear them from their pods."""
    if cluster.stop_method is not StopMethod.KILLALL:
        return ()
    return check_no_volumes_mounted(Mounts(cluster, client).for_node(node))


class ControlPlaneOutage(Drill):
    """Runbook, gate C: on one CP that does not own the VIP, stop rke2-server; readyz through the
    VIP must still be ok and the member list still names three; start it again.

    Args:
        name: the control plane to take away (F6-2); else the first that does not own the VIP.
    """  # noqa: D205

    def __init__(self, context: DrillContext, name: str | None = None) -> None:
        super().__init__(context)
        cluster, client = context.cluster, context.client
        self.target_name = name
        self.etcd, self.etcd_status = Etcd(cluster, client), EtcdStatus(cluster, client)
        self.vip, self.api = Vip(cluster, client), Api(cluster, client)
        self.ports, self.nodes = Ports(cluster, client), Nodes(cluster, client)
        self.target: Node

    def prepare(self) -> Node:
        """The control plane to take away, once quorum, ports and volumes allow it."""
        cluster = self.context.cluster
        named = [node for node in cluster.control_planes if node.name == self.target_name]
        self.target = (
            named[0]
            if named
            else self.context.or_placeholder(
                self._find_node_without_vip, make_placeholder_node("target")
            )
        )
        self.context.require(
            lambda: check_etcd_tolerates_member_loss(self.etcd.membership(), cluster),
            lambda: check_server_ports_open(self.ports.for_node(self.target)),
            lambda: check_killall_is_safe(self.target, cluster, self.context.client),
            failure_message="the drill is not begun",
        )
        name = self.target.name
        self.messages = DrillMessages(
            survived=f"the API answers through the VIP without {name}",
            undone=f"rke2-server runs on {name}, {self.recovered_message}",
            undo_failed=f"rke2-server is not seen back in the cluster on {name}",
        )
        return self.target

    def _find_node_without_vip(self) -> Node:
        holders = self.vip.status().holders
        nodes = self.context.cluster.control_planes
        return next(node for node in nodes if node.name not in holders)

    @property
    def deviation(self) -> str | None:
        """With `stop_method: killall` more is run than the runbook's command."""
        if self.context.cluster.stop_method is StopMethod.KILLALL:
            return f"{KILL_MODE_EXPLANATION}; so {_KILLALL_SCRIPT} is run after it"
        return None

    def undo(self) -> Undo:
        """Starts rke2-server again on the target."""
        return self.undo_by_starting(
            RKE2_SERVER_UNIT, self.target, self.context.cluster.limits.undo_outage
        )

    def fault_steps(self) -> Sequence[Step]:
        """The server stops, as the inventory says."""
        return build_server_stop_steps(self.target, self.context.cluster)

    def recovery_steps(self) -> Sequence[Step]:
        """The server starts."""
        return [build_server_start_step(self.target, self.context.cluster)]

    def confirm_fault(self) -> str:
        """2379 and 6443 of the target refuse, and nothing listens there any more."""
        self.context.wait_until_passes(
            lambda: check_server_ports_closed(self.ports.for_node(self.target)),
            f"etcd and API of {self.target.name} are gone",
            within=self.context.cluster.limits.server_stop,
        )
        return f"2379 and 6443 of {self.target.name} refuse, and nothing listens there"

    def check_during_fault(self) -> Findings:
        """The API goes on through the VIP, and the others still name every member."""
        limits = self.context.cluster.limits
        self.context.pause(limits.outage_watch, f"{self.target.name} is away, the API is watched")
        self.context.clear_cache()
        return check_all(
            lambda: check_api_ready(self.api.readyz_through_vip()),
            self._check_member_count,
            lambda: check_server_ports_closed(self.ports.for_node(self.target)),
        )

    def _check_member_count(self) -> Findings:
        wanted = len(self.context.cluster.control_planes)
        views = [v for v in self.etcd.membership().views if v.node != self.target.name]
        finding = partial(
            Finding, expected=f"must be {wanted}", hint="tell the lead; remove no member"
        )
        return tuple(
            finding(f"etcd lists {count} members", where=view.node)
            for view in views
            if (count := len(require_known(view.member_list).members)) != wanted
        )

    def wait_for_recovery(self) -> None:
        """The target votes and has caught up; keepalived and VIP are as before."""
        limits = self.context.cluster.limits
        self.context.wait_until_passes(
            lambda: check_all(self.check_health, self._check_target_rejoined),
            f"{self.target.name} is back",
            within=limits.peer_rejoin,
        )

    def _check_target_rejoined(self) -> Findings:
        cluster = self.context.cluster
        return check_all(
            lambda: check_server_ports_open(self.ports.for_node(self.target)),
            lambda: check_etcd_voter_condition(self.nodes.via_kubectl(), cluster.control_planes),
            lambda: check_etcd_members_caught_up(
                self.etcd_status.via_all_servers(), cluster, cluster.control_planes
            ),
        )

    def allowances(self, fault: float, recovery: float) -> Sequence[AllowedGap]:
        """At most one gap, at the beginning."""
        del recovery
        limits = self.context.cluster.limits
        cause = f"the stop of {self.target.name}"
        return [AllowedGap(cause, fault, limits.outage_window, limits.outage_longest)]
