"""H10: finds servers that etcd no longer lists, as after a reset, and says how they rejoin."""

from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from rke2_acceptance.cluster.inventory.access import Endpoint
from rke2_acceptance.cluster.queries.findings import Finding, Fix, Urgency
from rke2_acceptance.cluster.queries.results import value_or_unknown
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.etcd.clusters import CHECK_THE_CLUSTER, MAY_DROP_MEMBER
from rke2_acceptance.components.etcd.etcd import Etcd, MemberList, find_member_nodes
from rke2_acceptance.components.etcd.start_hazards import ServerStarts
from rke2_acceptance.components.nodes.installation import Installation
from rke2_acceptance.operations.diagnosis import causes
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.operations.health.context import HealthContext

_EFFECTS: Final = (Effect.STARTS_RKE2, Effect.DELETES, Effect.CHANGES_ETCD)


def describe_removed_servers(ctx: HealthContext, stopped: Sequence[str]) -> list[Finding]:
    """Return a finding for each of these servers without etcd that has a database but no member.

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
            if node.name not in listed and _has_database(ctx, node)
        ]
    return []


def _has_database(ctx: HealthContext, node: Node) -> bool:
    """Return whether the server is known to have an etcd database."""
    return value_or_unknown(lambda: ctx.query(ServerStarts).has_database(node)) is True


def _describe_rejoin(ctx: HealthContext, node: Node, member: Node) -> Finding:
    """Return the finding about a removed server, with the steps by which it joins again."""
    name = node.name
    address = str(next(iter(member.ip_addresses), member.address))
    url = f"https://{Endpoint(address, ctx.cluster.network.supervisor_port)}"
    database = f"{ctx.query(Installation).get_data_dir(node)}/server/db/etcd"
    preparation = (
        f"Most servers vote in the cluster of {member.name}, which has this server's Node. If it "
        f"has the data that you want to keep, let one server at a time join it. First set `server: "
        f"{url}` in RKE2's configuration on {name}, which could otherwise found an empty cluster."
    )
    steps = (
        preparation,
        f"on {name}: sudo systemctl stop rke2-server",
        f"on {name}: sudo mv -T {database} {database}-removed-{ctx.now:%Y%m%dT%H%M}",
        f"on {name}: sudo systemctl start --no-block rke2-server",
    )
    return Finding(
        "it has an etcd database, but is no member of the running cluster",
        code="H10.member",
        where=name,
        urgency=Urgency.NODE_DOWN,
        details=(
            f"etcd on {member.name} does not list it",
            "its member was removed, or that cluster was reset or founded anew",
        ),
        fix=[
            Fix(step, *_EFFECTS, requires=MAY_DROP_MEMBER, otherwise=CHECK_THE_CLUSTER)
            for step in steps
        ],
        cause=causes.etcd_member_cause(name),
    )
