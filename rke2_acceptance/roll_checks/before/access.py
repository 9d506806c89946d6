"""Finds the nodes on which the suite itself depends, since a roll may restart them."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Final

from rke2_acceptance.queries.findings import Finding, Fix
from rke2_acceptance.queries.host.machine import MachineIdentity, Machines
from rke2_acceptance.queries.query import or_unknown
from rke2_acceptance.roll_checks.next.control_plane import explain_outage
from rke2_acceptance.roll_checks.workloads import read_nodes
from rke2_acceptance.rolls.events import RollKind
from rke2_acceptance.rolls.state import NodeStatus
from rke2_acceptance.transport import routes
from rke2_acceptance.transport.remote_client import RemoteClient

if TYPE_CHECKING:
    from rke2_acceptance.queries.findings import Findings
    from rke2_acceptance.queries.query import Query
    from rke2_acceptance.roll_checks.context import RollContext

MACHINE_ID_FILE: Final = Path("/etc/machine-id")


def find_own_nodes(roll: RollContext) -> Query[list[str]]:
    """Return the nodes that have the machine ID of the workstation. Clones may share one."""
    registered = yield read_nodes(roll)
    machine_ids = {name: node.status.node_info.machine_id for name, node in registered.items()}
    # A node that is neither registered nor reachable is dead, so the suite does not run on it.
    identities = yield {
        node.name: or_unknown(roll.query(Machines).identity.subquery(node))
        for node in roll.cluster.nodes
        if not machine_ids.get(node.name)
    }
    machine_ids |= {
        name: identity.machine_id
        for name, identity in identities.items()
        if isinstance(identity, MachineIdentity)
    }
    try:
        local_id = MACHINE_ID_FILE.read_text(encoding="ascii", errors="replace").strip()
    except OSError:
        # Every node has a readable machine ID, but macOS and many containers have none.
        return []
    return [
        node.name
        for node in roll.cluster.nodes
        if local_id and machine_ids.get(node.name) == local_id
    ]


def check_access(roll: RollContext) -> Query[Findings]:
    """Return a finding if the roll would reboot or replace the host on which the suite runs.

    The nodes that carry the suite, its jump host or its lock are named in notes.
    """
    kind = roll.state.kind
    own_nodes = yield from find_own_nodes(roll)
    findings, carriers = [], {}
    for name in roll.state.nodes:
        roles = {
            "runs the suite": name in own_nodes,
            "is the suite's jump host": _list_hosts_behind(roll, name),
            "keeps the lock": name == roll.cluster.admin_host,
        }
        if carried := [role for role, applies in roles.items() if applies]:
            carriers[name] = carried
            roll.note(f"The suite depends on {name}, which {' and '.join(carried)}.")
        if name in own_nodes and kind in {RollKind.REBOOT, RollKind.REPLACE}:
            finding = Finding(
                f"the suite runs on {name}, so it refuses to {kind} that node",
                where=name,
                details=[f"this workstation and {name} have the same {MACHINE_ID_FILE}"],
                hint=Fix("run the suite on another machine"),
            )
            findings.append(finding)
    roll.facts["carriers"] = carriers
    return tuple(findings)


def announce_outages(roll: RollContext) -> None:
    """Say for which nodes `next` requires that an outage of the API is acknowledged."""
    for name in roll.state.list_nodes(NodeStatus.PENDING):
        if reason := explain_outage(roll.cluster, roll.cluster.node(name)):
            advice = (
                "This has been acknowledged."
                if roll.state.accepted.keys() & {"next.outage", f"next.outage={name}"}
                else "`next` refuses that node until you add --accept='next.outage: REASON'."
            )
            roll.note(
                f"The Kubernetes API will be down while {name} restarts, because {reason}. {advice}"
            )


def _list_hosts_behind(roll: RollContext, name: str) -> list[str]:
    """Return the hosts that are reached through the node. Only a real client resolves aliases."""
    if isinstance(roll.client, RemoteClient):
        return roll.client.bastion.list_hosts_behind(name)
    return routes.list_hosts_behind(roll.cluster, name)
