"""Lists for `--plan` what the guard of a user's drill reads."""

from collections.abc import Sequence

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries.host.machine import Machines
from rke2_acceptance.components.control_plane.servers import Servers
from rke2_acceptance.drills.safety import DISRUPTION_KINDS
from rke2_acceptance.session.changes.leftovers import read_states
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.components.vip.keepalived import Keepalived
lazy from rke2_acceptance.drills.plan import PlanningClient
lazy from rke2_acceptance.operations.disruption.assessment import assess
lazy from rke2_acceptance.operations.disruption.model import Disruption
lazy from rke2_acceptance.operations.disruption.policy import POLICIES, Caller


def plan_server_reads(cluster: Cluster, client: PlanningClient, nodes: Sequence[Node]) -> None:
    """Plan what `ServerGuard` reads around each test, and before one of these nodes goes down."""
    client.clear_cache()
    Servers(cluster, client).states()
    Servers(cluster, client).votes()
    read_states(cluster, client)
    client.add_note("after each test, these reads repeat until the servers have returned")
    with client.grouping("one of your own commands would take a node down"):
        Servers(cluster, client).states([node for node in nodes if node in cluster.workers])
        for node in nodes:
            for kind in dict.fromkeys(DISRUPTION_KINDS.values()):
                assess(cluster, client, Disruption([node], kind), POLICIES[Caller.PLAIN_DRILL])
            if cluster.has(Part.KEEPALIVED) and node.runs_api_server:
                Keepalived(cluster, client).is_in_fault(node)
            Machines(cluster, client).boot_id(node)
    client.add_note("the same is read for any other node that your commands would take down")
    client.add_note("if RKE2's settings name further files, users or sysctls, these are read too")
