"""Checks the connections that a disruption relies on: the suite's own, and those to servers."""

from contextlib import suppress
from pathlib import Path

from rke2_acceptance.cluster.inventory.drill_targets import find_reason_not_to_reboot
from rke2_acceptance.cluster.queries.findings import (
    Finding,
    Findings,
    Fix,
    Level,
)
from rke2_acceptance.cluster.queries.host.machine import BOOT_ID_PATH, Machines
from rke2_acceptance.cluster.queries.query import (
    DryRunClient,
    Query,
    or_unknown,
)
from rke2_acceptance.cluster.queries.results import (
    Unknown,
)
from rke2_acceptance.components.nodes.server_ports import ServerPorts
from rke2_acceptance.operations.disruption.api_reads import read_registered_nodes
lazy from rke2_acceptance.cluster.queries.context import Context
lazy from rke2_acceptance.operations.disruption.model import Disruption


def check_way_in(ctx: Context, disruption: Disruption) -> Query[Findings]:
    """Return a finding if the suite runs on the node, or if its connections lead through it."""
    node = disruption.node
    if reason := find_reason_not_to_reboot(node, ctx.cluster):
        return (Finding(reason),)
    if behind := ", ".join(disruption.list_hosts_behind(node.name)):
        hint = Fix(f"set `via: {node.name}` in the inventory, so that another node is chosen")
        return (Finding(f"the SSH configuration reaches {behind} through {node.name}", hint=hint),)
    # Unlike a machine ID, a boot ID differs between clones and is the same inside a container.
    if (yield ctx.query(Machines).boot_id.subquery(node)) == _read_own_boot_id():
        hint = Fix("run it on another machine")
        return (Finding(f"the suite itself runs on {node.name}", hint=hint),)
    return ()


def _read_own_boot_id() -> str | None:
    """Return the boot ID of the machine on which the suite runs, or None if it is not Linux."""
    with suppress(OSError):
        return Path(BOOT_ID_PATH).read_text("ascii").strip()
    return None


def check_ports(ctx: Context, disruption: Disruption) -> Query[Findings]:
    """Return the servers' ports that are closed to a node that will have to connect again."""
    cluster = ctx.cluster
    ports = ctx.query(ServerPorts)
    names = {node.name for node in disruption.nodes}
    unknown: Findings = ()
    if disruption.has_server:
        names.update(server.name for server in cluster.control_planes)
    if disruption.has_server and disruption.probes_all_agents and cluster.workers:
        registered = yield or_unknown(read_registered_nodes(ctx, disruption))
        if isinstance(ctx.client, DryRunClient):
            names.update(agent.name for agent in cluster.workers)
        elif isinstance(registered, Unknown):
            observed = "the agents' connections were not tested, because the API did not list them"
            unknown = (Finding(observed, level=Level.UNKNOWN),)
        else:
            names.update(registered)
    sources = [node for node in cluster.nodes if node.name in names]
    findings = yield ports.blocked.subquery(sources, leaving=disruption.nodes)
    return (*findings, *unknown)
