"""The drill that stops one server and checks that the API stays available (C.6, F6-2)."""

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
    """Return the steps that stop a server, using the inventory's `stop_method`."""
    limit = cluster.limits.server_stop
    steps = [Step("stop rke2-server", node, f"systemctl stop {RKE2_SERVER_UNIT}", limit)]
    if cluster.stop_method is StopMethod.KILLALL:
        steps.append(Step("end its containers", node, _KILLALL_SCRIPT, limit, display_text=""))
    return steps


def build_server_start_step(node: Node, cluster: Cluster) -> Step:
    """Return the step that starts a server without waiting for it to come up."""
    argv = f"systemctl --no-block start {RKE2_SERVER_UNIT}"
    return Step("start rke2-server", node, argv, cluster.limits.command)


def check_killall_is_safe(node: Node, cluster: Cluster, client: Client) -> Findings:
    """Return a finding if the stop method is `killall` and the node has volumes mounted.

    The script would unmount them from under their pods.
    """
    if cluster.stop_method is not StopMethod.KILLALL:
        return ()
    return check_no_volumes_mounted(Mounts(cluster, client).for_node(node))


class ControlPlaneOutage(Drill):
    """The drill that stops rke2-server on one control-plane node and starts it again.

    The runbook's gate C asks for a node that does not hold the VIP. While it is down, `/readyz`
    through the VIP must still be ok and the etcd member list must still have three members.

    Args:
        name: The node to stop (F6-2). The default is the first one that does not hold the VIP.
    """

    def __init__(self, context: DrillContext, name: str | None = None) -> None:
        super().__init__(context)
        cluster, client = context.cluster, context.client
        self.target_name = name
        self.etcd, self.etcd_status = Etcd(cluster, client), EtcdStatus(cluster, client)
        self.vip, self.api = Vip(cluster, client), Api(cluster, client)
        self.ports, self.nodes = Ports(cluster, client), Nodes(cluster, client)
        self.target: Node

    def prepare(self) -> Node:
        """Choose and return the node to stop, after checking quorum, ports and volumes."""
        cluster = self.context.cluster
        requested = [node for node in cluster.control_planes if node.name == self.target_name]
        self.target = (
            requested[0]
            if requested
            else self.context.or_placeholder(
                self._find_node_without_vip, make_placeholder_node("target")
            )
        )
        self.context.require(
            lambda: check_etcd_tolerates_member_loss(self.etcd.membership(), cluster),
            lambda: check_server_ports_open(self.ports.for_node(self.target)),
            lambda: check_killall_is_safe(self.target, cluster, self.context.client),
            failure_message="the drill was not started",
        )
        name = self.target.name
        self.messages = DrillMessages(
            survived=f"the API is available through the VIP without {name}",
            undone=f"rke2-server runs on {name}, {self.recovered_message}",
            undo_failed=f"could not confirm that rke2-server on {name} rejoined the cluster",
        )
        return self.target

    def _find_node_without_vip(self) -> Node:
        """Return the first control-plane node that does not hold the virtual IP."""
        holders = self.vip.status().holders
        nodes = self.context.cluster.control_planes
        return next(node for node in nodes if node.name not in holders)

    @property
    def deviation(self) -> str | None:
        """Return how `stop_method: killall` deviates from the runbook, or None without it."""
        if self.context.cluster.stop_method is StopMethod.KILLALL:
            return f"{KILL_MODE_EXPLANATION}; so {_KILLALL_SCRIPT} is run after it"
        return None

    def undo(self) -> Undo:
        """Return the undo that starts rke2-server on the target again."""
        return self.undo_by_starting(
            RKE2_SERVER_UNIT, self.target, self.context.cluster.limits.undo_outage
        )

    def fault_steps(self) -> Sequence[Step]:
        """Return the steps that stop the target's server with the inventory's stop method."""
        return build_server_stop_steps(self.target, self.context.cluster)

    def recovery_steps(self) -> Sequence[Step]:
        """Return the step that starts the target's server."""
        return [build_server_start_step(self.target, self.context.cluster)]

    def confirm_fault(self) -> str:
        """Wait until the target's etcd and API ports are closed, and return a summary."""
        self.context.wait_until_passes(
            lambda: check_server_ports_closed(self.ports.for_node(self.target)),
            f"etcd and the API server on {self.target.name} are down",
            within=self.context.cluster.limits.server_stop,
        )
        return f"2379 and 6443 of {self.target.name} refuse connections, and nothing listens there"

    def check_during_fault(self) -> Findings:
        """Watch the outage, then return findings about the API, the members and the ports.

        The API must be ready through the VIP, the other servers must still list every etcd member,
        and the target's ports must still be closed.
        """
        limits = self.context.cluster.limits
        self.context.pause(limits.outage_watch, f"{self.target.name} is down; watching the API")
        self.context.clear_cache()
        return check_all(
            lambda: check_api_ready(self.api.readyz_through_vip()),
            self._check_member_count,
            lambda: check_server_ports_closed(self.ports.for_node(self.target)),
        )

    def _check_member_count(self) -> Findings:
        """Return a finding for each other server that lists a wrong number of etcd members."""
        expected_count = len(self.context.cluster.control_planes)
        views = [view for view in self.etcd.membership().views if view.node != self.target.name]
        finding = partial(
            Finding,
            expected=f"expected {expected_count}",
            hint="tell the lead; do not remove a member",
        )
        return tuple(
            finding(f"etcd lists {count} members", where=view.node)
            for view in views
            if (count := len(require_known(view.member_list).members)) != expected_count
        )

    def wait_for_recovery(self) -> None:
        """Wait until the target has rejoined etcd and keepalived and the VIP are as before."""
        limits = self.context.cluster.limits
        self.context.wait_until_passes(
            lambda: check_all(self.check_health, self._check_target_rejoined),
            f"{self.target.name} is back",
            within=limits.peer_rejoin,
        )

    def _check_target_rejoined(self) -> Findings:
        """Return findings unless the target's ports are open and etcd has caught up.

        Every server must also report that it is a voting member.
        """
        cluster = self.context.cluster
        return check_all(
            lambda: check_server_ports_open(self.ports.for_node(self.target)),
            lambda: check_etcd_voter_condition(self.nodes.via_kubectl(), cluster.control_planes),
            lambda: check_etcd_members_caught_up(
                self.etcd_status.via_all_servers(), cluster, cluster.control_planes
            ),
        )

    def allowances(self, fault: float, recovery: float) -> Sequence[AllowedGap]:
        """Return the one API outage that is allowed, which begins when the server stops."""
        del recovery
        limits = self.context.cluster.limits
        cause = f"the stop of {self.target.name}"
        return [AllowedGap(cause, fault, limits.outage_window, limits.outage_longest)]
