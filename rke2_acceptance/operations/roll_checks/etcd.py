"""Checks of etcd during a roll, and the advice for when it has lost quorum."""

from rke2_acceptance.cluster.queries.findings import Finding, Findings, Hint
from rke2_acceptance.cluster.queries.metrics import Metrics
from rke2_acceptance.cluster.queries.query import Query, or_unknown
from rke2_acceptance.cluster.queries.requests import HttpResponse, KubeGet
from rke2_acceptance.common.messages.text import sanitize
from rke2_acceptance.components.etcd.etcdctl import build_etcd_finding
from rke2_acceptance.components.etcd.majority import count_quorum
from rke2_acceptance.components.etcd.members import EtcdMembers, EtcdMetrics
from rke2_acceptance.components.etcd.status import (
    check_member,
)
from rke2_acceptance.operations.disruption.control_plane import (
    check_leader_and_alarms,
    describe_members,
)
lazy from rke2_acceptance.components.etcd.status import MemberState
lazy from rke2_acceptance.operations.roll_checks.context import RollContext


def query_members(roll: RollContext) -> Query[list[MemberState]]:
    """Return etcd's members, as another server than the step's node sees them."""
    return EtcdMembers(roll.cluster.with_skipped_nodes, roll.client).seen_by_peers.subquery(
        roll.current_node
    )


def check_voter(roll: RollContext, *, allow_lag: bool = False) -> Query[Findings]:
    """Return findings unless the node has one healthy voter, and etcd one leader and no learner."""
    if not (node := roll.node).runs_etcd:
        return ()
    members: list[MemberState] = yield query_members(roll)
    roll.record_observed(describe_members(members), "node.etcd")
    node_members = [member for member in members if member.node == node.name]
    if len(node_members) != 1:
        observed = f"{node.name} has {len(node_members) or 'no'} members in the cluster's etcd"
        return (build_etcd_finding(observed, node.name, "expected 1"),)
    problem = next(check_member(node_members[0], allow_lag=allow_lag), None)
    return (problem,) if problem else check_leader_and_alarms(members)


def check_quorum_not_lost(roll: RollContext) -> Query[Findings]:
    """Return a finding if etcd is known to have no quorum, according to its own metrics."""
    etcd = roll.query(EtcdMetrics)
    servers = roll.cluster.etcd_nodes
    readyz, metrics, alarms = yield (
        KubeGet("/readyz", roll.limits.api_request),
        [or_unknown(etcd.metrics.subquery(node)) for node in servers],
        [or_unknown(etcd.alarms.subquery(node)) for node in servers],
    )
    if isinstance(readyz, HttpResponse) and readyz.status == 200:
        return ()
    has_leader = [
        value
        for member in metrics
        if isinstance(member, Metrics)
        for _, value in member.series.get("etcd_server_has_leader", ())
    ]
    quorum = count_quorum(min_voters=len(servers))
    not_stopped = len(servers) - alarms.count(None)
    is_majority_stopped = bool(servers) and not_stopped < quorum
    if any(has_leader) or not (has_leader or is_majority_stopped):
        return ()
    # The suite may be cut off together with a minority, while the other members still work.
    is_certain = not_stopped - len(has_leader) < quorum
    certainty = "has lost" if is_certain else "has probably lost"
    finding = Finding(
        f"etcd {certainty} quorum: no member that can be reached has a leader",
        details=_describe_snapshot(roll),
        hint=Hint(
            "change no further node\n"
            "stop whatever changes the nodes, including upgrade Plans, in Git too\n"
            "try to start or reconnect the missing members; if a majority works, restore nothing\n"
            "otherwise, escalate for a decision on a restore; see `rke2-acceptance restore --help`"
        ),
        cause="etcd has lost quorum",
    )
    return (finding,)


def _describe_snapshot(roll: RollContext) -> list[str]:
    """Return what someone must know about the roll's snapshot to decide on a restore."""
    if not (saved := roll.state.facts.get("snapshot")):
        return ["this roll has no verified snapshot"]
    name, copy, digest, token_digest, created = (
        sanitize(str(saved.get(key) or "unknown"), 300)
        for key in ("name", "copy", "sha256", "token_sha256", "created")
    )
    return [
        f"snapshot: {name}",
        f"off-node copy: {copy}",
        f"its digest is SHA-256 {digest}",
        f"the digest of its token is SHA-256 {token_digest}",
        f"a restore would lose all writes since {created}",
    ]
