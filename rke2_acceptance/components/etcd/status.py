"""Checks that etcd's members follow one leader and have caught up (C.6, F6-2, F6-3)."""

from __future__ import annotations

import re
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from msgspec import field

from rke2_acceptance.components.etcd.etcd import map_client_urls, parse_member_list
from rke2_acceptance.components.etcd.etcdctl import (
    build_etcd_finding,
    build_etcdctl_command,
    find_server_name_by_url,
    require_valid_etcd_ids,
)
from rke2_acceptance.components.nodes.registration import check_version_matches_pin
from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.queries import fields
from rke2_acceptance.queries.findings import Finding, Findings, combine_findings
from rke2_acceptance.queries.host.partial_results import (
    list_unknown_reasons,
    unexpected_result_error,
)
from rke2_acceptance.queries.json_models import Count, JsonModel, convert_json
from rke2_acceptance.queries.query import Observer, Query, or_unknown, query
from rke2_acceptance.queries.results import (
    Unknown,
    excerpt,
    parse_stdout,
    require_executed,
    require_success,
    require_unique,
)

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.queries.kube.nodes import NodeList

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
        build_command = partial(build_etcdctl_command, self.cluster, node.name)
        # etcd reports IP addresses. Only the members' names tie them to servers with DNS names.
        has_dns_names = any(isinstance(server.address, str) for server in self.cluster.etcd_nodes)
        result, *member_lists = yield [
            build_command("endpoint status --cluster"),
            *([build_command("member list")] if has_dns_names else []),
        ]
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
        names: dict[str, str] = {}
        for listing in member_lists:
            members = parse_stdout(require_success(listing), parse_member_list)
            names |= map_client_urls(members, self.cluster)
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
    rows = fields.parse_json(text)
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
        finding
        for status in statuses
        for finding in (
            *_check_member_statuses(status, cluster, names),
            *_check_single_leader(status),
        )
    ]
    return combine_findings(findings, [*not_queried, *list_unknown_reasons(*views.values())])


def _check_member_statuses(
    cluster_status: EtcdClusterStatus, cluster: Cluster, node_names: list[str]
) -> Iterator[str]:
    """Yield a finding for each member that is absent, a learner, lagging or reports an error."""
    build_finding, unreachable = (
        partial(build_etcd_finding, details=[f"seen from {cluster_status.node}"]),
        set(),
    )
    for url, reason in cluster_status.failed_endpoints:
        unreachable.add(owner := cluster_status.find_server_name(url, cluster))
        if not owner or owner in node_names:
            observed = (
                f"{cluster_status.node} cannot get the status of etcd on {owner or excerpt(url)}"
            )
            yield build_etcd_finding(
                observed, owner, details=[f"{excerpt(url)}: {excerpt(reason)}"]
            )
    statuses = {
        cluster_status.find_server_name(member.endpoint, cluster): member
        for member in cluster_status.statuses
    }
    leader = next((member for member in cluster_status.statuses if member.is_leader), None)
    for name in node_names:
        if (status := statuses.get(name)) is None:
            if name not in unreachable:
                yield build_finding(f"{name} has no started member in etcd", name)
            continue
        if status.learner:
            yield build_finding(f"etcd on {name} is a learner", name, "expected a voter")
        for error in status.errors:
            yield build_finding(f"etcd on {name} reports the error {excerpt(error)}", name)
        if leader and (lag := leader.applied - status.applied) > MAX_RAFT_LAG_ENTRIES:
            yield build_finding(
                f"etcd on {name} is {lag} entries behind the leader",
                name,
                f"expected at most {MAX_RAFT_LAG_ENTRIES}",
            )


def _check_single_leader(cluster_status: EtcdClusterStatus) -> Iterator[str]:
    """Yield findings unless the members form one cluster and agree on a responding leader."""
    statuses = cluster_status.statuses
    states = {
        f"cluster {status.cluster_id:x}, leader {status.leader:x}, term {status.term}"
        for status in statuses
    }
    details = [*sorted(states), f"seen from {cluster_status.node}"]
    if (count := len({status.cluster_id for status in statuses})) > 1:
        yield build_etcd_finding(
            f"{count} separate etcd clusters respond", expected="expected 1", details=details
        )
    if len({(status.leader, status.term) for status in statuses}) > 1:
        yield build_etcd_finding("etcd's members do not agree on a leader", details=details)
    elif statuses and not any(status.is_leader for status in statuses):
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


def check_etcd_version_matches(
    status_views: Sequence[NodeStatusView], cluster: Cluster
) -> Findings:
    """Return a finding for each member that does not run the inventory's etcd version.

    One reachable control-plane node is enough, because it reports on all members.
    """
    statuses = [
        item.cluster_status
        for item in status_views
        if isinstance(item.cluster_status, EtcdClusterStatus)
    ]
    versions = [
        (excerpt(item.endpoint), item.version) for view in statuses for item in view.statuses
    ]
    findings = [
        finding
        for url, version in versions
        for finding in check_version_matches_pin(url, "etcd", version, cluster)
    ]
    unknown_reasons = list_unknown_reasons(*(item.cluster_status for item in status_views))
    return combine_findings(
        findings, unknown_reasons if "etcd" in cluster.versions and not statuses else ()
    )
