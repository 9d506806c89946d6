"""H10: finds servers that etcd no longer lists, as after a reset, and says how they rejoin."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING

from rke2_acceptance.cluster.inventory.access import Endpoint
from rke2_acceptance.cluster.queries.findings import Finding, Urgency
from rke2_acceptance.cluster.queries.kube.nodes import Nodes
from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.cluster.queries.results import require_executed
from rke2_acceptance.cluster.transport.adaptation import DATA_DIR
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.etcd.etcd import Etcd, MemberList, find_member_nodes
from rke2_acceptance.components.nodes.installation import Installation
from rke2_acceptance.operations.diagnosis import causes

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rke2_acceptance.cluster.inventory.cluster import Node
    from rke2_acceptance.operations.health.context import HealthContext


def describe_removed_servers(ctx: HealthContext, stopped: Sequence[str]) -> list[Finding]:
    """Return a finding for each of these servers without etcd that has only an outdated database.

    A roll that replaces a server has its own steps for that.
    """
    if not stopped or ctx.roll:
        return []
    with suppress(InconclusiveError):
        views = ctx.query(Etcd).membership().views
        lists = {
            view.member_list: view.node
            for view in views
            if isinstance(view.member_list, MemberList)
        }
        if len(lists) != 1:
            return []
        ((member_list, reporter),) = lists.items()
        listed = {
            name
            for member in member_list.members
            for name in find_member_nodes(member, ctx.cluster)
        }
        return [
            _describe_rejoin(ctx, node, ctx.cluster.node(reporter))
            for node in map(ctx.cluster.node, stopped)
            if node.name not in listed and _has_outdated_database(ctx, node)
        ]
    return []


def _has_outdated_database(ctx: HealthContext, node: Node) -> bool:
    """Return whether the server has a database, and has been part of the cluster that runs.

    If another server has founded an empty cluster instead, this one's data is the data to keep.
    """
    command = f"sudo -n test -d {DATA_DIR}/server/db/etcd/member/wal"
    request = HostCommand(node.name, command, ctx.limits.command)
    has_database = require_executed(ctx.client.send([request])[request]).rc == 0
    return has_database and node.name in ctx.query(Nodes).via_api().names


def _describe_rejoin(ctx: HealthContext, node: Node, member: Node) -> Finding:
    """Return the finding about a removed server, with the steps by which it joins again."""
    name = node.name
    address = str(next(iter(member.ip_addresses), member.address))
    url = f"https://{Endpoint(address, ctx.cluster.network.supervisor_port)}"
    database = f"{ctx.query(Installation).get_data_dir(node)}/server/db/etcd"
    preparation = (
        f"If {member.name} has the data that you want to keep, let one server at a time join it "
        f"again. First set `server: {url}` in RKE2's configuration on {name}, which could "
        "otherwise found an empty cluster."
    )
    return Finding(
        "its etcd member was removed, so it cannot start with its old database",
        code="H10.member",
        where=name,
        urgency=Urgency.NODE_DOWN,
        details=(f"etcd on {member.name} does not list it, as after a `--cluster-reset`",),
        fix=(
            preparation,
            f"on {name}: sudo systemctl stop rke2-server",
            f"on {name}: sudo mv -T {database} {database}-removed-{ctx.now:%Y%m%dT%H%M}",
            f"on {name}: sudo systemctl start --no-block rke2-server",
        ),
        cause=causes.etcd_member_cause(name),
    )
