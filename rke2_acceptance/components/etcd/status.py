"""etcd's members follow one leader and have caught up with it (C.6, F6-2, F6-3)."""

from __future__ import annotations

import re
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from msgspec import field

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
    require_unique,
)

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.queries.kube.nodes import NodeList

MAX_RAFT_LAG_ENTRIES: Final = 10
"""Entries a member may be behind the leader: both go on while they are asked one after another."""
_FAILED_ENDPOINT_LINE = re.compile(
    r"Failed to get the status of endpoint (?P<endpoint>\S+) \((?P<reason>.*)\)"
)


class MemberStatus(JsonModel, frozen=True):
    """One member's own account of itself, with its endpoint and its header's fields."""

    endpoint: str
    cluster_id: int = field(name="cluster_id")
    member_id: int = field(name="member_id")
    leader: int  # 0 if it knows none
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
        """Whether it is the leader."""
        return self.leader == self.member_id


class _EndpointStatusJson(JsonModel, frozen=True, rename="pascal"):
    endpoint: str
    status: dict[str, Any]


@dataclass(frozen=True, slots=True)
class EtcdClusterStatus:
    """All members that have started, asked from one node at about the same time."""

    node: str
    statuses: tuple[MemberStatus, ...]
    failed_endpoints: tuple[tuple[str, str], ...] = ()  # each endpoint that did not answer, and why


@dataclass(frozen=True, slots=True)
class NodeStatusView:
    """What was seen from one node, or why nothing was."""

    node: str
    cluster_status: EtcdClusterStatus | Unknown


class EtcdStatus(Observer):
    """The progress of etcd's members."""

    @query
    def via_node(self, node: Node) -> Query[EtcdClusterStatus]:
        """All members' progress, asked through the member on that node."""
        output = require_executed(
            (yield build_etcdctl_command(self.cluster, node.name, "endpoint status --cluster"))
        )
        lines = (
            _FAILED_ENDPOINT_LINE.fullmatch(line.strip())
            for line in output.stderr_text.splitlines()
        )
        failed = tuple((line["endpoint"], line["reason"]) for line in lines if line)
        statuses = parse_stdout(output, parse_member_statuses) if output.stdout.strip() else ()
        if not (statuses or failed):
            raise unexpected_result_error(output, "etcdctl gives no list")
        if (output.rc == 0) == bool(failed):
            raise unexpected_result_error(
                output, f"etcdctl contradicts itself: {len(failed)} endpoints failed"
            )
        return EtcdClusterStatus(node.name, statuses, failed)

    @query
    def via_all_servers(self) -> Query[tuple[NodeStatusView, ...]]:
        """All members' progress, asked through each control plane's own member."""
        seen = yield {
            n.name: or_unknown(self.via_node.subquery(n)) for n in self.cluster.control_planes
        }
        return tuple(NodeStatusView(*each) for each in seen.items())


def parse_member_statuses(text: str) -> tuple[MemberStatus, ...]:
    """`etcdctl endpoint status --cluster -w json`; `null` when no endpoint answered."""
    rows = fields.parse_json(text)
    statuses = (
        []
        if rows is None
        else [_parse_member_status(row) for row in convert_json(rows, list[_EndpointStatusJson])]
    )
    return require_unique(statuses, "a member", lambda status: f"{status.member_id:x}")


def _parse_member_status(row: _EndpointStatusJson) -> MemberStatus:
    header = convert_json(row.status.get("header"), dict[str, Any])
    flat = row.status | {key: header.get(key, 0) for key in ("cluster_id", "member_id", "revision")}
    flat |= {"endpoint": row.endpoint, "leader": flat.get("leader") or 0}
    status = convert_json(flat, MemberStatus)
    require_valid_etcd_ids(status.cluster_id, status.member_id, status.leader or status.member_id)
    return status


def check_etcd_members_caught_up(
    status_views: Iterable[NodeStatusView], cluster: Cluster, nodes: Sequence[Node]
) -> Findings:
    """Seen from each of these nodes: one leader, no errors, the member of each has caught up."""
    names = [node.name for node in nodes]
    views = {view.node: view.cluster_status for view in status_views if view.node in names}
    told = [each for each in views.values() if isinstance(each, EtcdClusterStatus)]
    unasked = [Finding("etcd was not asked", where=name) for name in names if name not in views]
    found = [
        why
        for each in told
        for why in (*_check_member_statuses(each, cluster, names), *_check_single_leader(each))
    ]
    return combine_findings(found, [*unasked, *list_unknown_reasons(*views.values())])


def _check_member_statuses(
    cluster_status: EtcdClusterStatus, cluster: Cluster, node_names: list[str]
) -> Iterator[str]:
    found, silent = partial(build_etcd_finding, details=[f"seen from {cluster_status.node}"]), set()
    for url, why in cluster_status.failed_endpoints:
        silent.add(owner := find_server_name_by_url(url, cluster))
        if not owner or owner in node_names:
            seen = (
                f"{cluster_status.node} says that etcd on {owner or excerpt(url)} gives no status"
            )
            yield build_etcd_finding(seen, owner, details=[f"{excerpt(url)}: {excerpt(why)}"])
    statuses = {
        find_server_name_by_url(each.endpoint, cluster): each for each in cluster_status.statuses
    }
    leader = next((each for each in cluster_status.statuses if each.is_leader), None)
    for name in node_names:
        if (status := statuses.get(name)) is None:
            if name not in silent:
                yield found(f"{name} has no started member in etcd", name)
            continue
        if status.learner:
            yield found(f"etcd on {name} is a learner", name, "must be a voter")
        for error in status.errors:
            yield found(f"etcd on {name} complains of {excerpt(error)}", name)
        if leader and (lag := leader.applied - status.applied) > MAX_RAFT_LAG_ENTRIES:
            yield found(
                f"etcd on {name} is {lag} entries behind the leader",
                name,
                f"allowed {MAX_RAFT_LAG_ENTRIES}",
            )


def _check_single_leader(cluster_status: EtcdClusterStatus) -> Iterator[str]:
    statuses = cluster_status.statuses
    states = {f"cluster {e.cluster_id:x}, leader {e.leader:x}, term {e.term}" for e in statuses}
    rows = [*sorted(states), f"seen from {cluster_status.node}"]
    if (count := len({each.cluster_id for each in statuses})) > 1:
        yield build_etcd_finding(
            f"{count} etcd clusters answer", expected="must be 1", details=rows
        )
    if len({(each.leader, each.term) for each in statuses}) > 1:
        yield build_etcd_finding("etcd's members do not agree on a leader", details=rows)
    elif statuses and not any(each.is_leader for each in statuses):
        yield build_etcd_finding("no etcd member that answers is the leader", details=rows)


def check_etcd_voter_condition(registered: NodeList, nodes: Iterable[Node]) -> Findings:
    """The condition EtcdIsVoter of each of these nodes is True."""
    found = []
    for name in (node.name for node in nodes):
        if (seen := registered.find_node(name)) is None:
            found.append(build_etcd_finding(f"{name} is not registered", name))
        elif (voter := seen.get_condition("EtcdIsVoter")) is None:
            found.append(build_etcd_finding(f"{name} has no condition EtcdIsVoter", name))
        elif voter.status != "True":
            says = f"EtcdIsVoter is {sanitize(voter.status, 40)} ({excerpt(voter.reason)})"
            found.append(build_etcd_finding(says, name, "must be True"))
    return tuple(found)


def check_etcd_version_matches(
    status_views: Sequence[NodeStatusView], cluster: Cluster
) -> Findings:
    """Each member runs the inventory's version of etcd; one control plane can tell of all."""
    told = [
        each.cluster_status
        for each in status_views
        if isinstance(each.cluster_status, EtcdClusterStatus)
    ]
    runs = [(excerpt(each.endpoint), each.version) for view in told for each in view.statuses]
    found = [
        why
        for url, version in runs
        for why in check_version_matches_pin(url, "etcd", version, cluster)
    ]
    silent = list_unknown_reasons(*(each.cluster_status for each in status_views))
    return combine_findings(found, silent if "etcd" in cluster.versions and not told else ())
