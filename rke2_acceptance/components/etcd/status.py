"""Checks that etcd's members follow one leader and have caught up (C.6, F6-2, F6-3)."""

import re
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any, Final

from msgspec import field

from rke2_acceptance.cluster.queries import json_models
from rke2_acceptance.cluster.queries.findings import Finding, Findings, combine_findings
from rke2_acceptance.cluster.queries.host.partial_results import (
    list_unknown_reasons,
    unexpected_result_error,
)
from rke2_acceptance.cluster.queries.json_models import Count, JsonModel, convert_json
from rke2_acceptance.cluster.queries.query import Observer, Query, or_unknown, query
from rke2_acceptance.cluster.queries.results import (
    Unknown,
    excerpt,
    parse_stdout,
    require_executed,
    require_unique,
)
from rke2_acceptance.common.findings.causes import Cause
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import sanitize
from rke2_acceptance.components.etcd.causes import (
    list_alarm_causes,
    list_query_failures,
)
from rke2_acceptance.components.etcd.etcd import Etcd, map_client_urls
from rke2_acceptance.components.etcd.etcdctl import (
    build_etcd_finding,
    build_peer_finding,
    find_server_name_by_url,
    require_valid_etcd_ids,
    run_etcdctl,
)
from rke2_acceptance.components.nodes.pins import PIN_CAUSE
from rke2_acceptance.components.nodes.readiness import check_version_matches_pin
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.kube.nodes import NodeList

MEMBER_ID_PREFIX = "ID "
"""Starts the name of a member that belongs to no known server."""
MAX_RAFT_LAG_ENTRIES: Final = 10
"""How many Raft entries a member may lag behind the leader.

Some lag is normal, because the log advances while the members are queried one after another.
"""
_FAILED_ENDPOINT_LINE = re.compile(
    r"Failed to get the status of endpoint (?P<endpoint>\S+) \((?P<reason>.*)\)"
)


class MemberStatus(JsonModel, frozen=True):
    """The status that one member reports, with its endpoint and its response header's fields."""

    endpoint: str
    cluster_id: int = field(name="cluster_id")
    member_id: int = field(name="member_id")
    leader: int  # This is 0 if the member knows of no leader.
    term: Count = field(name="raftTerm", default=0)
    index: Count = field(name="raftIndex", default=0)
    applied: Count = field(name="raftAppliedIndex", default=0)
    db_size: Count = 0
    version: str = ""
    learner: bool = field(name="isLearner", default=False)
    errors: tuple[str, ...] = ()
    revision: Count = 0
    in_use: Count = field(name="dbSizeInUse", default=0)
    quota: Count = field(name="dbSizeQuota", default=0)

    @property
    def is_leader(self) -> bool:
        """Return whether this member is the leader."""
        return self.leader == self.member_id


class _EndpointStatusJson(JsonModel, frozen=True, rename="pascal"):
    endpoint: str
    status: dict[str, Any]


@dataclass(frozen=True, slots=True, kw_only=True)
class MemberState:
    """What is known about one member, whether from etcdctl or from the member's metrics.

    Attributes:
        node: The name of its server, or its ID if no server of the inventory has it.
        responds: Whether it has reported its state. If not, only `is_learner` is known.
        lag: By how many Raft entries it is behind the leader.
        size: The size of its database file in bytes, of which `in_use` are in use.
        quota: The size at which etcd refuses writes, or 0 if it is not known.
        cluster_id: The ID of its cluster. The metrics report neither this, `leader` nor `term`.
    """

    node: str
    responds: bool = True
    is_learner: bool = False
    is_leader: bool = False
    has_leader: bool = False
    errors: tuple[str, ...] = ()
    lag: int = 0
    size: int = 0
    in_use: int = 0
    quota: int = 0
    cluster_id: int = 0
    leader: int = 0
    term: int = 0


@dataclass(frozen=True, slots=True)
class EtcdClusterStatus:
    """The status of all started members, queried from one node at about the same time."""

    node: str
    statuses: tuple[MemberStatus, ...]
    failed_endpoints: tuple[tuple[str, str], ...] = ()  # Pairs of endpoint and error.
    named_endpoints: tuple[tuple[str, str], ...] = ()  # Pairs of endpoint and server.

    def find_server_name(self, url: str, cluster: Cluster) -> str:
        """Return the name of the server behind an endpoint, or an empty string."""
        return find_server_name_by_url(url, cluster) or dict(self.named_endpoints).get(url, "")

    def list_members(self, cluster: Cluster) -> list[MemberState]:
        """Return the state of each member that has responded."""
        names = (self.find_server_name(status.endpoint, cluster) for status in self.statuses)
        return list(map(self.build_member_state, self.statuses, names, strict=True))

    def build_member_state(self, status: MemberStatus, node: str) -> MemberState:
        """Return the state of the member that has reported one of these statuses."""
        leader = next((other for other in self.statuses if other.is_leader), status)
        return MemberState(
            node=node,
            is_learner=status.learner,
            is_leader=status.is_leader,
            has_leader=bool(status.leader),
            errors=status.errors,
            lag=leader.applied - status.applied,
            size=status.db_size,
            in_use=status.in_use,
            quota=status.quota,
            cluster_id=status.cluster_id,
            leader=status.leader,
            term=status.term,
        )


@dataclass(frozen=True, slots=True)
class NodeStatusView:
    """The cluster status as queried from one node, or the reason why it is unknown."""

    node: str
    cluster_status: EtcdClusterStatus | Unknown


class EtcdStatus(Observer):
    """Queries of the Raft status of etcd's members."""

    @query
    def via_node(self, node: Node) -> Query[EtcdClusterStatus]:
        """Return the status of all members, queried through the member on the given node."""
        # etcd reports IP addresses. Only the members' names tie them to servers with DNS names.
        has_dns_names = any(isinstance(server.address, str) for server in self.cluster.etcd_nodes)
        result, member_list = yield (
            run_etcdctl(self, node, "endpoint status --cluster"),
            self.observer_for(Etcd).member_list.subquery(node) if has_dns_names else None,
        )
        output = require_executed(result)
        lines = (
            _FAILED_ENDPOINT_LINE.fullmatch(line.strip())
            for line in output.stderr_text.splitlines()
        )
        failed = tuple((line["endpoint"], line["reason"]) for line in lines if line)
        statuses = parse_stdout(output, parse_member_statuses) if output.stdout.strip() else ()
        if not (statuses or failed):
            raise unexpected_result_error(output, "etcdctl printed no endpoint list")
        if (output.rc == 0) == bool(failed):
            raise unexpected_result_error(
                output,
                f"etcdctl's exit status contradicts its output: {len(failed)} endpoints failed",
            )
        names = map_client_urls(member_list, self.cluster) if member_list else {}
        return EtcdClusterStatus(node.name, statuses, failed, tuple(names.items()))

    @query
    def via_all_servers(self) -> Query[tuple[NodeStatusView, ...]]:
        """Return the status of all members as queried through each etcd server."""
        statuses = yield {
            node.name: or_unknown(self.via_node.subquery(node)) for node in self.cluster.etcd_nodes
        }
        return tuple(NodeStatusView(*item) for item in statuses.items())


def parse_member_statuses(text: str) -> tuple[MemberStatus, ...]:
    """Parse the output of `etcdctl endpoint status --cluster -w json`.

    etcdctl prints `null` if no endpoint responded, which yields an empty tuple.
    """
    rows = json_models.parse_json(text)
    statuses = (
        []
        if rows is None
        else [_parse_member_status(row) for row in convert_json(rows, list[_EndpointStatusJson])]
    )
    return require_unique(statuses, "a member", lambda status: f"{status.member_id:x}")


def _parse_member_status(row: _EndpointStatusJson) -> MemberStatus:
    """Parse and validate one etcd member's row of the endpoint status output."""
    header = convert_json(row.status.get("header"), dict[str, Any])
    flat = row.status | {key: header.get(key, 0) for key in ("cluster_id", "member_id", "revision")}
    flat |= {"endpoint": row.endpoint, "leader": flat.get("leader") or 0}
    status = convert_json(flat, MemberStatus)
    require_valid_etcd_ids(status.cluster_id, status.member_id, status.leader or status.member_id)
    return status


def check_etcd_members_caught_up(
    status_views: Iterable[NodeStatusView], cluster: Cluster, nodes: Sequence[Node]
) -> Findings:
    """Return findings unless these nodes agree on a leader and their members have caught up.

    The status is checked as seen from each of the nodes. An error that a member reports is also a
    finding.
    """
    names = [node.name for node in nodes]
    views = {view.node: view.cluster_status for view in status_views if view.node in names}
    statuses = [status for status in views.values() if isinstance(status, EtcdClusterStatus)]
    not_queried = [
        Finding("etcd was not queried", where=name) for name in names if name not in views
    ]
    findings = [
        finding if finding.where else Finding(finding, reporter=status.node)
        for status in statuses
        for finding in (
            *_check_member_statuses(status, cluster, names),
            *check_single_leader(status.list_members(cluster), f"seen from {status.node}"),
        )
    ]
    failures = [reason for name in views for reason in list_query_failures(name, views[name])]
    return combine_findings(findings, [*not_queried, *failures])


def _check_member_statuses(
    cluster_status: EtcdClusterStatus, cluster: Cluster, node_names: list[str]
) -> Iterator[Finding]:
    """Yield a finding for each member that is absent, a learner, lagging or reports an error."""
    details = [f"seen from {cluster_status.node}"]
    unreachable = set()
    for url, reason in cluster_status.failed_endpoints:
        unreachable.add(owner := cluster_status.find_server_name(url, cluster))
        if not owner or owner in node_names:
            observed = (
                f"{cluster_status.node} cannot get the status of etcd on {owner or excerpt(url)}"
            )
            yield build_peer_finding(observed, cluster_status.node, owner, url, reason)
    members = {member.node: member for member in cluster_status.list_members(cluster)}
    for name in node_names:
        if name in members:
            yield from check_member(members[name], details=details)
        elif name not in unreachable:
            yield build_etcd_finding(f"{name} has no started member in etcd", name, details=details)


def check_member(
    member: MemberState, *, allow_lag: bool = False, details: Sequence[str] = ()
) -> Iterator[Finding]:
    """Yield a finding for each reason why the member is not a healthy voter."""
    subject = f"etcd on {member.node}"
    server = "" if member.node.startswith(MEMBER_ID_PREFIX) else member.node
    build_finding = partial(build_etcd_finding, where=server, details=details)
    if member.is_learner:
        yield build_finding(f"{subject} is a learner", expected="expected a voter")
    if not member.responds:
        yield build_finding(f"{subject} does not respond")
    for error in member.errors:
        yield build_finding(
            f"{subject} reports the error {excerpt(error)}", symptom_of=list_alarm_causes(error)
        )
    if member.lag > MAX_RAFT_LAG_ENTRIES and not allow_lag:
        yield build_finding(
            f"{subject} is {member.lag} entries behind the leader",
            expected=f"expected at most {MAX_RAFT_LAG_ENTRIES}",
        )


def check_single_leader(
    members: Sequence[MemberState], *notes: str, allow_absent_leader: bool = False
) -> Iterator[Finding]:
    """Yield findings unless the members form one cluster and agree on a leader among them.

    Args:
        members: The members that have responded to etcdctl.
        notes: Further details for each finding.
        allow_absent_leader: Whether their leader may be a member that was left out.
    """
    states = {
        f"cluster {member.cluster_id:x}, leader {member.leader:x}, term {member.term}"
        for member in members
    }
    details = [*sorted(states), *notes]
    if (count := len({member.cluster_id for member in members})) > 1:
        yield build_etcd_finding(
            f"{count} separate etcd clusters respond", expected="expected 1", details=details
        ).copy_with(shows=Cause.ETCD_SPLIT)
    if len({(member.leader, member.term) for member in members}) > 1:
        yield build_etcd_finding("etcd's members do not agree on a leader", details=details)
    elif members and not any(
        member.is_leader or (allow_absent_leader and member.has_leader) for member in members
    ):
        yield build_etcd_finding("no reachable etcd member is the leader", details=details)


def check_etcd_voter_condition(registered: NodeList, nodes: Iterable[Node]) -> Findings:
    """Return a finding for each of these nodes whose EtcdIsVoter condition is not True."""
    findings = []
    for name in (node.name for node in nodes):
        if (registered_node := registered.find_node(name)) is None:
            findings.append(build_etcd_finding(f"{name} is not registered", name))
        elif (voter := registered_node.get_condition("EtcdIsVoter")) is None:
            findings.append(build_etcd_finding(f"{name} has no EtcdIsVoter condition", name))
        elif voter.status != "True":
            observed = f"EtcdIsVoter is {sanitize(voter.status, 40)} ({excerpt(voter.reason)})"
            findings.append(build_etcd_finding(observed, name, "expected True"))
    return tuple(findings)


def list_etcd_versions(status_views: Sequence[NodeStatusView]) -> list[tuple[str, str]]:
    """Return the endpoint and the version of each member, as each server that answered has them."""
    return [
        (excerpt(status.endpoint), status.version)
        for view in status_views
        if isinstance(view.cluster_status, EtcdClusterStatus)
        for status in view.cluster_status.statuses
    ]


def add_outdated_etcd_pin(findings: Findings, etcd_status: EtcdStatus) -> Findings:
    """Add etcd's version to findings about RKE2's, so that one card has every line to change."""
    if any(isinstance(finding, Finding) and finding.cause == PIN_CAUSE for finding in findings):
        with suppress(InconclusiveError):
            views = etcd_status.via_all_servers()
            return (*findings, *check_etcd_version_matches(views, etcd_status.cluster)[:1])
    return findings


def check_etcd_version_matches(
    status_views: Sequence[NodeStatusView], cluster: Cluster
) -> Findings:
    """Return a finding for each member that does not run the inventory's etcd version.

    One reachable server is enough, because it reports on all members.
    """
    versions = list_etcd_versions(status_views)
    findings = [
        finding
        for url, version in versions
        for finding in check_version_matches_pin(url, "etcd", version, cluster)
    ]
    unknown_reasons = list_unknown_reasons(*(item.cluster_status for item in status_views))
    return combine_findings(
        findings, unknown_reasons if "etcd" in cluster.versions and not versions else ()
    )
