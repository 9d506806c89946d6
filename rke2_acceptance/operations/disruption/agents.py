"""Checks that other agents can run the pods of an agent that is about to go down."""

from typing import Final

from rke2_acceptance.cluster.queries.findings import Diagnose, Finding, Findings
from rke2_acceptance.cluster.queries.results import excerpt
from rke2_acceptance.common.messages.text import format_first_names
from rke2_acceptance.operations.disruption.api_reads import read_registered_nodes
lazy from rke2_acceptance.cluster.queries.context import Context
lazy from rke2_acceptance.cluster.queries.query import Query
lazy from rke2_acceptance.operations.disruption.model import Disruption

_MAX_NAMES: Final = 5
_SERVER_LABELS: Final = frozenset(
    {"node-role.kubernetes.io/control-plane", "node-role.kubernetes.io/etcd"}
)


def check_other_agents(ctx: Context, disruption: Disruption) -> Query[Findings]:
    """Return a finding if another agent is already down or cordoned."""
    name = disruption.node.name
    _, unavailable = yield from _read_agents(ctx, disruption)
    unavailable.pop(name, None)
    if not unavailable:
        return ()
    others = format_first_names(unavailable.values(), _MAX_NAMES)
    return (Finding(f"another agent is already unavailable: {others}", where=name),)


def check_not_last_agent(ctx: Context, disruption: Disruption) -> Query[Findings]:
    """Return a finding if the cluster has several agents, and only this one can run pods."""
    name = disruption.node.name
    available, unavailable = yield from _read_agents(ctx, disruption)
    if disruption.node.label is None:
        # The agents of another pool are no room for a platform worker's pods.
        other_pools = {agent.name for agent in ctx.cluster.workers if agent.label}
        available -= other_pools
        unavailable = {key: text for key, text in unavailable.items() if key not in other_pools}
    if available != {name} or not unavailable:
        return ()
    finding = Finding(
        f"{name} is the last agent that is Ready and schedulable",
        where=name,
        expected="expected another agent that can run its pods",
        details=[format_first_names(unavailable.values(), _MAX_NAMES)],
        hint=Diagnose("kubectl get nodes"),
    )
    return (finding,)


def _read_agents(ctx: Context, disruption: Disruption) -> Query[tuple[set[str], dict[str, str]]]:
    """Return the names of the agents that can run pods, and a description of each other agent.

    An agent counts even if the inventory does not list it.
    """
    registered = yield from read_registered_nodes(ctx, disruption)
    servers = {server.name for server in ctx.cluster.control_planes}
    available = set()
    unavailable = {
        agent.name: f"{agent.name} is not registered"
        for agent in ctx.cluster.workers
        if agent.name not in registered
    }
    for name, node in registered.items():
        if name in servers or _SERVER_LABELS.intersection(node.metadata.labels):
            continue
        if node.ready_status != "True":
            unavailable[name] = f"{excerpt(name)} is not Ready"
        elif node.unschedulable:
            unavailable[name] = f"{excerpt(name)} is cordoned"
        else:
            available.add(name)
    return available, unavailable
