"""etcd is one cluster of living voters, says each control plane's own member (B.5, C.1, C.6)."""

from __future__ import annotations

import re
from collections import Counter
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any

from msgspec import field

from rke2_acceptance.components.etcd.etcdctl import (
    build_etcd_finding,
    build_etcdctl_command,
    find_server_name_by_url,
    require_valid_etcd_ids,
)
from rke2_acceptance.components.nodes.rke2 import AppliedServers, Rke2
from rke2_acceptance.inventory.text import format_count
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding, Findings, combine_findings
from rke2_acceptance.queries.host.partial_results import (
    list_unknown_reasons,
    parse_or_unknown,
    unexpected_result_error,
)
from rke2_acceptance.queries.json_models import JsonModel, as_json, convert_json
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.results import (
    ParseError,
    Unknown,
    excerpt,
    parse_stdout,
    require_executed,
    require_known,
    require_unique,
    value_or_unknown,
)

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.queries.requests import CommandResult


class Member(JsonModel, frozen=True):
    """One row of a member list."""

    id: int = field(name="ID")
    peer_urls: tuple[str, ...] = field(name="peerURLs")
    name: str = ""  # the node's, a dash and 8 hex digits
    client_urls: tuple[str, ...] = field(name="clientURLs", default=())
    learner: bool = field(name="isLearner", default=False)

    @property
    def started(self) -> bool:
        """It has published its name once; a dead member is still `started`."""
        return bool(self.name)


class EndpointHealth(JsonModel, frozen=True):
    """What one client endpoint answered to a proposal."""

    endpoint: str
    healthy: bool = field(name="health")
    error: str = ""


@dataclass(frozen=True, slots=True)
class MemberList:
    """A member list, by id so that equal lists compare equal, and the cluster that gave it."""

    cluster_id: int
    members: tuple[Member, ...]


@dataclass(frozen=True, slots=True)
class NodeEtcdView:
    """What the member on one control plane says of the whole cluster."""

    node: str
    member_list: MemberList | Unknown
    health: tuple[EndpointHealth, ...] | Unknown


@dataclass(frozen=True, slots=True)
class Membership:
    """The view of each control plane, in inventory order, and where RKE2 is applied."""

    views: tuple[NodeEtcdView, ...]
    applied: AppliedServers


class Etcd(Observer):
    """The embedded etcd."""

    @query
    def membership(self) -> Query[Membership]:
        """Member list and health as each control plane's own member gives them."""
        each = tuple(self._query_node_view(node.name) for node in self.cluster.control_planes)
        applied, views = yield self.observer_for(Rke2).applied_servers.subquery(), each
        return Membership(views, applied)

    def _query_node_view(self, node: str) -> Query[NodeEtcdView]:
        ask = partial(build_etcdctl_command, self.cluster, node)
        listed, probed = yield ask("member list"), ask("endpoint health --cluster")
        return NodeEtcdView(
            node,
            parse_or_unknown(listed, parse_member_list),
            value_or_unknown(lambda: _read_endpoint_health(require_executed(probed))),
        )


def parse_member_list(text: str) -> MemberList:
    """`etcdctl member list -w json`; not with hexadecimal ids, which come without learners."""
    answer = as_json(dict[str, Any])(text)
    require_valid_etcd_ids(
        cluster_id := convert_json(answer.get("header"), dict[str, Any]).get("cluster_id", 0)
    )
    members = sorted(convert_json(answer.get("members"), list[Member]), key=lambda each: each.id)
    if not members:
        raise ParseError("the list is empty")
    require_valid_etcd_ids(*(each.id for each in members))
    return MemberList(
        cluster_id, require_unique(members, "a member id", lambda each: f"{each.id:x}")
    )


def parse_endpoint_health(text: str) -> tuple[EndpointHealth, ...]:
    """`etcdctl endpoint health --cluster -w json`."""
    if not (health := as_json(tuple[EndpointHealth, ...])(text)):
        raise ParseError("no endpoint")
    return health


def _read_endpoint_health(result: CommandResult) -> tuple[EndpointHealth, ...]:
    if not result.stdout.strip():
        raise unexpected_result_error(result, "etcdctl gives no list")
    health = parse_stdout(result, parse_endpoint_health)
    well = sum(each.healthy for each in health)
    if (result.rc == 0) != (well == len(health)):
        raise unexpected_result_error(
            result, f"etcdctl contradicts itself: {well} of {len(health)} healthy"
        )
    return health


def get_member_list(membership: Membership, node: Node) -> MemberList:
    """The member list that this node's own etcd gave."""
    for view in membership.views:
        if view.node == node.name:
            return require_known(view.member_list)
    raise InconclusiveError(Finding("etcd was not asked", where=node.name))


def check_etcd_voter_on_every_server(membership: Membership, cluster: Cluster) -> Findings:
    """Exactly one started, living voter on each control plane, in one cluster."""
    must = frozenset(node.name for node in cluster.control_planes)
    return combine_findings(
        _check_membership(membership, cluster, must, must),
        _list_inconclusive_reasons(membership, must),
    )


def check_etcd_voters_where_applied(
    membership: Membership,
    applied: AppliedServers,
    previously_applied: frozenset[str],
    cluster: Cluster,
) -> Findings:
    """The same where RKE2 is applied, or was `previously_applied` by the log; on the first one in any case."""
    must, silent = applied.names | previously_applied, dict(applied.unknown)
    found = [
        Finding(
            f"{name} had RKE2 earlier and has none any more",
            where=name,
            hint="find out who removed RKE2 there",
        )
        for name in sorted(previously_applied.difference(applied.names, silent))
    ]
    if (first := cluster.first_control_plane.name) not in must.union(silent):
        look = "see where the playbook failed"
        found.append(Finding("RKE2 is not applied", where=first, hint=look))
    found += _check_membership(membership, cluster, must, must.union(silent))
    return combine_findings(
        found, (*silent.values(), *_list_inconclusive_reasons(membership, must))
    )


def check_etcd_tolerates_member_loss(membership: Membership, cluster: Cluster) -> Findings:
    """Each control plane has a healthy voter, and one less is a quorum."""
    found, voters = (
        check_etcd_voter_on_every_server(membership, cluster),
        len(cluster.control_planes),
    )
    if found or voters - 1 >= (needed := voters // 2 + 1):
        return found
    seen = f"etcd has {voters} healthy voting members and {needed} are a quorum"
    return (Finding(seen, expected="no server may be stopped"),)


def _check_membership(
    membership: Membership,
    cluster: Cluster,
    required_nodes: frozenset[str],
    allowed_nodes: frozenset[str],
) -> Iterator[Finding]:
    lists: dict[MemberList, list[str]] = {}
    for view in membership.views:
        if isinstance(view.member_list, MemberList):
            lists.setdefault(view.member_list, []).append(view.node)
    rows = [
        f"{', '.join(by)}: cluster {each.cluster_id:x}, {format_count(len(each.members), 'member')}"
        for each, by in lists.items()
    ]
    if (count := len({each.cluster_id for each in lists})) > 1:
        yield build_etcd_finding(
            f"there are {count} etcd clusters", expected="must be 1", details=rows
        )
    elif len(lists) > 1:
        yield build_etcd_finding(
            "the member lists differ", expected="etcd must have 1", details=rows
        )
    for listing, by in lists.items():
        for found in _check_member_list(listing, cluster, required_nodes, allowed_nodes):
            yield Finding(found, details=[*found.details, f"in the list of {', '.join(by)}"])
    for view in membership.views:
        for probe in () if isinstance(view.health, Unknown) else view.health:
            if not probe.healthy:
                owner, url = (
                    find_server_name_by_url(probe.endpoint, cluster),
                    excerpt(probe.endpoint),
                )
                seen = f"{view.node} says that etcd on {owner or url} is unhealthy"
                yield build_etcd_finding(seen, owner, details=[f"{url}: {excerpt(probe.error)}"])


def _check_member_list(
    member_list: MemberList,
    cluster: Cluster,
    required_nodes: frozenset[str],
    allowed_nodes: frozenset[str],
) -> Iterator[Finding]:
    voters = Counter[str]()
    for member in member_list.members:
        owners, rows = _find_member_nodes(member, cluster), [_format_member(member)]
        if not member.started:
            yield build_etcd_finding("an etcd member has not started", details=rows)
        elif member.learner:
            yield build_etcd_finding(
                "an etcd member is a learner", ", ".join(owners), "must be a voter", rows
            )
        elif len(owners) != 1:
            whom = " and ".join(owners) or "no control plane of the inventory"
            yield build_etcd_finding(
                f"an etcd member belongs to {whom}", ", ".join(owners), details=rows
            )
        else:
            voters.update(owners)
    if missing := ", ".join(sorted(required_nodes.difference(voters))):
        yield build_etcd_finding(
            f"etcd has {format_count(voters.total(), 'started voter')}, none of them on {missing}",
            missing,
        )
    for name, count in sorted(voters.items()):
        if count > 1:
            yield build_etcd_finding(f"{name} has {count} members in etcd", name, "must be 1")
        if name not in allowed_nodes:
            yield build_etcd_finding(
                f"{name} has an etcd member though RKE2 is not applied there", name
            )


def _list_inconclusive_reasons(
    membership: Membership, required_nodes: frozenset[str]
) -> Iterator[str]:
    for view in (each for each in membership.views if each.node in required_nodes):
        if isinstance(view.member_list, Unknown) or isinstance(view.health, Unknown):
            yield from list_unknown_reasons(view.member_list, view.health)
            continue
        for member in view.member_list.members:
            if not any(each.endpoint in member.client_urls for each in view.health):
                yield build_etcd_finding(
                    f"etcd's health check says nothing of {_format_member(member)}", view.node
                )


def _find_member_nodes(member: Member, cluster: Cluster) -> list[str]:
    """The control planes its name or peer addresses speak of: one, if it is as it should be."""
    names = {find_server_name_by_url(url, cluster) for url in member.peer_urls}
    if named := re.fullmatch(r"(.+)-[0-9a-f]{8}", member.name):
        names.add(named[1])
    return sorted(names & {node.name for node in cluster.control_planes})


def _format_member(member: Member) -> str:
    return f"member {member.id:x} {excerpt(' '.join([member.name, *member.peer_urls]))}"
