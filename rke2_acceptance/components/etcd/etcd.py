"""Checks that etcd is one cluster of healthy voting members (gates B.5, C.1 and C.6).

The member on every server is queried, so that a split cluster is noticed.
"""

import re
from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any

from msgspec import field

from rke2_acceptance.cluster.queries.finding_catalog import get_repair
from rke2_acceptance.cluster.queries.findings import Diagnose, Finding, Findings, combine_findings
from rke2_acceptance.cluster.queries.host.partial_results import (
    unexpected_result_error,
)
from rke2_acceptance.cluster.queries.json_models import JsonModel, as_json, convert_json
from rke2_acceptance.cluster.queries.query import Observer, Query, query
from rke2_acceptance.cluster.queries.results import (
    ParseError,
    Unknown,
    excerpt,
    parse_stdout,
    require_executed,
    require_known,
    require_unique,
    value_or_unknown,
)
from rke2_acceptance.common.findings.causes import Cause
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import format_count
from rke2_acceptance.components.etcd.causes import (
    ALARM_CAUSES,
    list_query_failures,
    member_id_cause,
)
from rke2_acceptance.components.etcd.etcdctl import (
    build_etcd_finding,
    build_peer_finding,
    find_server_name_by_url,
    require_etcdctl_success,
    require_valid_etcd_ids,
    run_etcdctl,
)
from rke2_acceptance.components.nodes.rke2 import AppliedServers, Rke2
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.requests import CommandResult, Result


class Member(JsonModel, frozen=True):
    """One entry of `etcdctl member list`."""

    id: int = field(name="ID")
    peer_urls: tuple[str, ...] = field(name="peerURLs")
    name: str = ""  # The node's name, a dash and 8 hex digits.
    client_urls: tuple[str, ...] = field(name="clientURLs", default=())
    learner: bool = field(name="isLearner", default=False)

    @property
    def is_learner(self) -> bool:
        """Return `learner`, under the name that the other descriptions of a member use."""
        return self.learner

    @property
    def started(self) -> bool:
        """Return whether the member has ever published its name.

        A member that has since died still counts as started.
        """
        return bool(self.name)


class EndpointHealth(JsonModel, frozen=True):
    """The result of `etcdctl endpoint health` for one client endpoint."""

    endpoint: str
    healthy: bool = field(name="health")
    error: str = ""


@dataclass(frozen=True, slots=True)
class MemberList:
    """The members of one etcd cluster, sorted by ID so that equal lists compare equal."""

    cluster_id: int
    members: tuple[Member, ...]


@dataclass(frozen=True, slots=True)
class NodeEtcdView:
    """The member list and endpoint health that one server reports."""

    node: str
    member_list: MemberList | Unknown
    health: tuple[EndpointHealth, ...] | Unknown


@dataclass(frozen=True, slots=True)
class Membership:
    """Each server's view of etcd, in inventory order, and where RKE2 is applied."""

    views: tuple[NodeEtcdView, ...]
    applied: AppliedServers


class Etcd(Observer):
    """Queries of the membership of RKE2's embedded etcd."""

    @query
    def membership(self) -> Query[Membership]:
        """Return the member list and endpoint health as each etcd server reports them."""
        return self._query_membership(None)

    @query
    def membership_during_outage(self, stopped: Node) -> Query[Membership]:
        """Return the same as `membership`, without relying on the API of a stopped server."""
        return self._query_membership(stopped)

    @query
    def member_list(self, node: Node) -> Query[MemberList]:
        """Return the members as the one on this node lists them."""
        result = yield run_etcdctl(self, node, "member list")
        return _read_member_list(result)

    @query
    def is_member_healthy(self, node: Node) -> Query[bool]:
        """Return whether the member on this node can commit a request."""
        result = yield run_etcdctl(self, node, "endpoint health")
        return all(item.healthy for item in _read_endpoint_health(require_executed(result)))

    def _query_membership(self, stopped: Node | None) -> Query[Membership]:
        """Query every etcd server for its view of the cluster."""
        queries = tuple(self._query_node_view(node, stopped) for node in self.cluster.etcd_nodes)
        applied, views = yield self.observer_for(Rke2).applied_servers.subquery(), queries
        return Membership(views, applied)

    def _query_node_view(self, node: Node, stopped: Node | None) -> Query[NodeEtcdView]:
        """Query the etcd member on one node for the member list and the endpoints' health."""
        list_result, health_result = yield (
            run_etcdctl(self, node, "member list", stopped=stopped),
            run_etcdctl(self, node, "endpoint health --cluster", stopped=stopped),
        )
        return NodeEtcdView(
            node.name,
            value_or_unknown(lambda: _read_member_list(list_result)),
            value_or_unknown(lambda: _read_endpoint_health(require_executed(health_result))),
        )


def _read_member_list(result: Result) -> MemberList:
    """Return the members that `etcdctl member list` has printed."""
    return parse_stdout(require_etcdctl_success(result), parse_member_list)


def parse_member_list(text: str) -> MemberList:
    """Parse the output of `etcdctl member list -w json`.

    Hexadecimal IDs are not accepted, because that output format does not mark learners.
    """
    document = as_json(dict[str, Any])(text)
    require_valid_etcd_ids(
        cluster_id := convert_json(document.get("header"), dict[str, Any]).get("cluster_id", 0)
    )
    members = sorted(
        convert_json(document.get("members"), list[Member]), key=lambda member: member.id
    )
    if not members:
        raise ParseError("the list is empty")
    require_valid_etcd_ids(*(member.id for member in members))
    return MemberList(
        cluster_id, require_unique(members, "a member id", lambda member: f"{member.id:x}")
    )


def parse_endpoint_health(text: str) -> tuple[EndpointHealth, ...]:
    """Parse the output of `etcdctl endpoint health --cluster -w json`."""
    if not (health := as_json(tuple[EndpointHealth, ...])(text)):
        raise ParseError("no endpoint")
    return health


def _read_endpoint_health(result: CommandResult) -> tuple[EndpointHealth, ...]:
    """Parse etcdctl's health report, and require that its exit status agrees with it."""
    if not result.stdout.strip():
        raise unexpected_result_error(result, "etcdctl printed no endpoint list")
    health = parse_stdout(result, parse_endpoint_health)
    healthy_count = sum(endpoint.healthy for endpoint in health)
    if (result.rc == 0) != (healthy_count == len(health)):
        raise unexpected_result_error(
            result,
            f"etcdctl's exit status contradicts its output: {healthy_count} of "
            f"{len(health)} healthy",
        )
    return health


def get_member_list(membership: Membership, node: Node) -> MemberList:
    """Return the member list that the etcd member on this node reported."""
    for view in membership.views:
        if view.node == node.name:
            return require_known(view.member_list)
    raise InconclusiveError(Finding("etcd was not queried", where=node.name))


def check_etcd_voter_on_every_server(membership: Membership, cluster: Cluster) -> Findings:
    """Return findings unless one etcd cluster has exactly one healthy voter per etcd server."""
    servers = frozenset(node.name for node in cluster.etcd_nodes)
    return combine_findings(
        _check_membership(membership, cluster, servers, servers),
        _list_inconclusive_reasons(membership, servers),
    )


def check_etcd_voters_where_applied(
    membership: Membership,
    applied: AppliedServers,
    previously_applied: frozenset[str],
    cluster: Cluster,
) -> Findings:
    """Return findings unless etcd has exactly one healthy voter wherever RKE2 is applied.

    A voter is also required on the first server, and on the nodes in
    `previously_applied`, where the apply log shows that RKE2 was applied earlier.
    """
    required, unreachable = applied.names | previously_applied, dict(applied.unknown)
    findings = [
        Finding(
            f"{name} had RKE2 earlier, but no longer has it",
            where=name,
            hint=Diagnose("find out who removed RKE2 from this node"),
            cause=f"RKE2 was removed from {name}",
        )
        for name in sorted(previously_applied.difference(applied.names, unreachable))
    ]
    if (first := cluster.first_control_plane.name) not in required.union(unreachable):
        hint = Diagnose("find out why RKE2 was not installed there")
        findings.append(Finding("RKE2 is not applied", where=first, hint=hint, may_be_effect=True))
    findings += _check_membership(membership, cluster, required, required.union(unreachable))
    return combine_findings(
        findings, (*unreachable.values(), *_list_inconclusive_reasons(membership, required))
    )


def merge_alarm_findings(findings: Findings) -> Findings:
    """Return one finding for each alarm, which every member reports about every other one."""
    merged: list[Finding] = []
    for finding in map(Finding, findings):
        alarms = [alarm for alarm, cause in ALARM_CAUSES.items() if cause in finding.symptom_of]
        merged += [_describe_alarm(alarm) for alarm in alarms] or [finding]
    return tuple(dict.fromkeys(merged))


def _describe_alarm(alarm: str) -> Finding:
    """Return the finding for an alarm, with the repair that health has for it."""
    repair = get_repair("H7.nospace" if alarm == "NOSPACE" else "H8.diverged")
    return Finding(build_etcd_finding(f"etcd has a {alarm} alarm"), hint=repair)


def build_split_finding(count: int) -> Finding:
    """Return the finding for several etcd clusters, to which the filter of repairs adds steps."""
    finding = build_etcd_finding(f"there are {count} etcd clusters", expected="expected 1")
    return finding.copy_with(shows=Cause.ETCD_SPLIT)


def group_by_cluster(lists: Mapping[str, MemberList], cluster: Cluster) -> list[list[str]]:
    """Return the servers that gave these member lists, in one group for each etcd cluster.

    The cluster ID is not enough. A `--cluster-reset` keeps it, and etcd derives it from the
    founder's address, so a first server that founds a cluster anew gets the same one.
    """
    listed = {
        server: {name for member in listing.members for name in find_member_nodes(member, cluster)}
        for server, listing in lists.items()
    }

    def is_listed_by(server: str, other: str) -> bool:
        # A member whose name and address match no server cannot be looked for in another list.
        is_missing = server in listed[server] and server not in listed[other]
        return lists[server].cluster_id == lists[other].cluster_id and not is_missing

    groups: list[list[str]] = []
    for server in lists:
        for group in groups:
            if all(is_listed_by(server, other) and is_listed_by(other, server) for other in group):
                group.append(server)
                break
        else:
            groups.append([server])
    return groups


def _check_membership(
    membership: Membership,
    cluster: Cluster,
    required_nodes: frozenset[str],
    allowed_nodes: frozenset[str],
) -> Iterator[Finding]:
    """Yield a finding for each split, differing or wrong member list and unhealthy endpoint."""
    lists: dict[MemberList, list[str]] = {}
    for view in membership.views:
        if isinstance(view.member_list, MemberList):
            lists.setdefault(view.member_list, []).append(view.node)
    by_server = {server: listing for listing, servers in lists.items() for server in servers}
    details = [
        (
            f"{', '.join(reporters)}: cluster {member_list.cluster_id:x}, "
            f"{format_count(len(member_list.members), 'member')}"
        )
        for member_list, reporters in lists.items()
    ]
    first_reporter = next((reporters[0] for reporters in lists.values()), "")
    if (count := len(group_by_cluster(by_server, cluster))) > 1:
        # Each side lacks the other's members, which says nothing about who has the data.
        yield build_split_finding(count).copy_with(details=tuple(details), reporter=first_reporter)
        return
    if len(lists) > 1:
        yield build_etcd_finding(
            "the etcd member lists differ",
            expected="expected identical lists",
            details=details,
            reporter=first_reporter,
        )
    for listing, reporters in lists.items():
        for finding in _check_member_list(listing, cluster, required_nodes, allowed_nodes):
            yield Finding(
                finding,
                details=[*finding.details, f"in the member list of {', '.join(reporters)}"],
                reporter="" if finding.where else reporters[0],
            )
    for view in membership.views:
        for probe in () if isinstance(view.health, Unknown) else view.health:
            if not probe.healthy:
                url = probe.endpoint
                owners = map_client_urls(view.member_list, cluster)
                owner = find_server_name_by_url(url, cluster) or owners.get(url, "")
                observed = f"{view.node} reports that etcd on {owner or excerpt(url)} is unhealthy"
                yield build_peer_finding(observed, view.node, owner, url, probe.error)


def _check_member_list(
    member_list: MemberList,
    cluster: Cluster,
    required_nodes: frozenset[str],
    allowed_nodes: frozenset[str],
) -> Iterator[Finding]:
    """Yield findings unless each required node has one voter and only allowed nodes have any."""
    voters = Counter[str]()
    for member in member_list.members:
        owners = find_member_nodes(member, cluster)
        build_finding = partial(
            build_etcd_finding,
            details=[format_member(member)],
            symptom_of=[member_id_cause(member.id)],
        )
        if not member.started:
            yield build_finding("an etcd member has not started")
        elif member.learner:
            expected = "expected a voter" if owners else "and is on no node of the inventory"
            yield build_finding("an etcd member is a learner", ", ".join(owners), expected)
        elif len(owners) != 1:
            owner_names = " and ".join(owners) or "no server of the inventory"
            yield build_finding(f"an etcd member belongs to {owner_names}", ", ".join(owners))
        else:
            voters.update(owners)
    if missing := ", ".join(sorted(required_nodes.difference(voters))):
        yield build_etcd_finding(
            f"etcd has {format_count(voters.total(), 'started voter')}, none of them on {missing}",
            missing,
            symptom_of=[Cause.RKE2_ABSENT.on(), Cause.NOT_JOINED.on()],
            may_be_effect=True,
        )
    for name, count in sorted(voters.items()):
        if not cluster.node(name).runs_etcd:
            observed = f"{name} has an etcd member"
            yield build_etcd_finding(observed, name, "but the inventory says that it runs no etcd")
            continue
        if count > 1:
            members = [
                member
                for member in member_list.members
                if name in find_member_nodes(member, cluster)
            ]
            yield build_etcd_finding(
                f"{name} has {count} members in etcd",
                name,
                "expected 1",
                map(format_member, members),
                symptom_of=[member_id_cause(member.id) for member in members],
            )
        if name not in allowed_nodes:
            yield build_etcd_finding(
                f"{name} has an etcd member though RKE2 is not applied there", name
            )


def _list_inconclusive_reasons(
    membership: Membership, required_nodes: frozenset[str]
) -> Iterator[Finding]:
    """Yield the reasons why the view of a required node is missing or incomplete."""
    for view in (item for item in membership.views if item.node in required_nodes):
        if isinstance(view.member_list, Unknown) or isinstance(view.health, Unknown):
            yield from list_query_failures(view.node, view.member_list, view.health)
            continue
        for member in view.member_list.members:
            if not any(item.endpoint in member.client_urls for item in view.health):
                yield build_etcd_finding(
                    f"etcd's health check does not include {format_member(member)}",
                    view.node,
                    may_be_effect=True,
                )


def find_member_nodes(member: Member, cluster: Cluster) -> list[str]:
    """Return the servers that match the member's name or peer addresses.

    A correctly configured member matches exactly one.
    """
    names = {find_server_name_by_url(url, cluster) for url in member.peer_urls}
    if match := re.fullmatch(r"(.+)-[0-9a-f]{8}", member.name):
        names.add(match[1])
    return sorted(names & {node.name for node in cluster.control_planes})


def map_client_urls(member_list: MemberList | Unknown, cluster: Cluster) -> dict[str, str]:
    """Return the server behind each client URL, also if the inventory has only its DNS name."""
    members = member_list.members if isinstance(member_list, MemberList) else ()
    return {
        url: owners[0]
        for member in members
        if len(owners := find_member_nodes(member, cluster)) == 1
        for url in member.client_urls
    }


def format_member(member: Member) -> str:
    """Format an etcd member's ID, name and peer URLs for a message."""
    return f"member {member.id:x} {excerpt(' '.join([member.name, *member.peer_urls]))}"
