"""H10: names the etcd members that refuse, hang or have vanished, and says if quorum is lost."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Final

from rke2_acceptance.cluster.queries.context import Measurement, node_cause
from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level, Urgency
from rke2_acceptance.cluster.queries.host.tcp import TcpResult
from rke2_acceptance.cluster.queries.host.units import format_unit_hint
from rke2_acceptance.cluster.queries.kube.lists import get_first_page, get_objects
from rke2_acceptance.cluster.queries.kube.nodes import Lease
from rke2_acceptance.cluster.queries.subjects import Kind, Subject
from rke2_acceptance.common.findings.repairs import Effect, Precondition
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.etcd.majority import count_quorum
from rke2_acceptance.components.etcd.members import EtcdMembers, EtcdMetrics
from rke2_acceptance.components.etcd.status import EtcdClusterStatus, EtcdStatus
from rke2_acceptance.operations.diagnosis import causes
from rke2_acceptance.operations.health.checks.removed_members import describe_removed_servers
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.operations.health.context import HealthContext

UNREACHABLE_CAUSE: Final = "etcd unreachable"
"""etcd works, but the suite cannot query its members."""
_DO_NOT_RESET: Final = Fix(
    "Do not remove a member or reset the cluster while the others can be brought back.",
    # The advice relies on the starts before it, and so an open restore must withhold it too.
    Effect.STARTS,
)
_RESTORE: Final = Fix(
    "If no server has intact data, see `rke2-acceptance restore --help`.",
    Effect.HARMLESS,
    requires=[Precondition.NO_RESTORE_IS_OPEN],
)
_KEEP_DATA_OR_RESTORE: Final = Fix(
    "If a majority is lost for good, power off the lost servers and run "
    "`rke2-acceptance restore before`. It prints the command with --keep-data, which keeps a "
    "survivor's data. Restore a snapshot only if no server has intact data, because that loses "
    "all later writes.",
    Effect.HARMLESS,
    requires=[Precondition.NO_RESTORE_IS_OPEN],
)


def check_quorum(ctx: HealthContext) -> Iterator[Finding]:
    """Yield a finding for each member that does not answer, and one more if quorum is lost."""
    servers = ctx.cluster.etcd_nodes
    members = ctx.query(EtcdMembers).responding()
    survivors = [member.node for member in members]
    ctx.record(Measurement("etcd_members", len(members), minimum=len(servers)))
    outages: list[Finding] = []
    for node in (server for server in servers if server.name not in survivors):
        try:
            outages += _check_process(ctx, node)
        except InconclusiveError:
            yield from _check_through_peers(ctx, node)
    stopped = [outage.where for outage in outages if outage.code == "H10.stopped"]
    has_leader = any(member.has_leader for member in members)
    removed = describe_removed_servers(ctx, stopped) if has_leader else []
    yield from removed
    # A server without a member has no vote that could be missing.
    outages = [outage for outage in outages if all(outage.where != item.where for item in removed)]
    voters = len(servers) - len(removed)
    has_too_few = voters - len(outages) < count_quorum(min_voters=voters)
    # Hosts that cannot be queried prove nothing by themselves, but survivors without a leader do.
    has_no_leader = bool(members) and not has_leader
    if (has_too_few or has_no_leader) and not _is_api_writing(ctx):
        yield from outages
        yield _describe_lost_quorum(ctx, survivors, outages)
    elif has_too_few:
        names = [outage.where for outage in outages]
        yield Finding(
            f"etcd cannot be queried on {', '.join(names)}",
            code="H10.unknown",
            where="etcd",
            level=Level.UNKNOWN,
            details=("The Kubernetes API still writes, so etcd has a quorum.",),
            diagnose=tuple(f"on {name}: sudo ss -ltnp | grep etcd" for name in names),
            cause=UNREACHABLE_CAUSE,
        )
    else:
        yield from outages


def check_local_etcd(ctx: HealthContext, server: Node) -> Iterator[Finding]:
    """Yield what one etcd member can tell without the API and without a list of its peers."""
    if not server.runs_etcd:
        return
    if outages := list(_check_process(ctx, server)):
        yield from outages
    elif not ctx.query(EtcdMetrics).metrics(server).total("etcd_server_has_leader"):
        silent = []
        with suppress(InconclusiveError, LookupError):
            silent = ctx.query(EtcdMembers).disconnected_peers(server)
        names = ", ".join(silent) or "the other servers"
        yield Finding(
            f"etcd has lost its quorum: it does not answer on {names}",
            code="H10.quorum",
            where="etcd",
            urgency=Urgency.CLUSTER_DOWN,
            details=(
                f"etcd on {server.name} is running, but has no leader",
                "the other members are down, or this one is cut off from them",
            ),
            diagnose=(_format_peer_errors(server.name),),
            fix=(
                Fix(
                    "Start the other etcd servers, "
                    "and check that they reach each other on port 2380.",
                    Effect.STARTS_SERVERS,
                ),
                _DO_NOT_RESET,
                _KEEP_DATA_OR_RESTORE,
            ),
            cause=causes.ETCD_QUORUM_CAUSE,
        )


def _check_process(ctx: HealthContext, node: Node) -> Iterator[Finding]:
    """Yield a finding if etcd refuses or ignores a request from its own host."""
    name = node.name
    outcome = ctx.query(EtcdMetrics).probe(node)
    pod = Subject(Kind.POD, f"kube-system/etcd-{name}")
    stopped = Finding(
        "etcd is not running",
        code="H10.stopped",
        where=name,
        urgency=Urgency.NODE_DOWN,
        diagnose=(format_unit_hint(name, "rke2-server"),),
        cause=causes.etcd_member_cause(name),
        symptom_of=causes.list_etcd_outage_causes(name),
        subjects=[Subject(Kind.RKE2, name), pod],
    )
    if outcome is TcpResult.REFUSED:
        yield stopped
    elif outcome is TcpResult.TIMED_OUT:
        yield stopped.copy_with(
            observed="etcd hangs: it does not answer even on its own host",
            code="H10.unresponsive",
            diagnose=(f"on {name}: ps -o pid,stat,wchan:20,etime,comm -C etcd",),
            subjects=(Subject(Kind.HUNG_NODE, name), pod),
        )


def _check_through_peers(ctx: HealthContext, node: Node) -> Iterator[Finding]:
    """Yield a finding if the peers cannot reach the member on a host that cannot be queried."""
    reporters = [
        view.node
        for view in ctx.query(EtcdStatus).via_all_servers()
        if isinstance(status := view.cluster_status, EtcdClusterStatus)
        for url, _ in status.failed_endpoints
        if status.find_server_name(url, ctx.cluster) == node.name
    ]
    if reporters:
        yield Finding(
            f"{node.name} does not answer its etcd peers, and cannot be checked over SSH",
            code="H10.unreachable",
            where=node.name,
            urgency=Urgency.NODE_DOWN,
            diagnose=(_format_peer_errors(reporters[0]),),
            cause=node_cause(node.name),
            symptom_of=(causes.ETCD_QUORUM_CAUSE,),
            subjects=[Subject(Kind.RKE2, node.name)],
        )


def _describe_lost_quorum(
    ctx: HealthContext, survivors: Sequence[str], outages: Sequence[Finding]
) -> Finding:
    """Return the finding for lost quorum, which blames the members that do not answer."""
    servers = [node.name for node in ctx.cluster.etcd_nodes]
    quorum = count_quorum(min_voters=len(servers))
    silent = [name for name in servers if name not in survivors]
    stopped = [outage.where for outage in outages if outage.code == "H10.stopped"]
    details = [f"etcd is still running on {', '.join(survivors)}"] if survivors else []
    diagnose = [command for outage in outages for command in outage.diagnose]
    effect = Effect.STARTS_SERVERS
    if len(survivors) >= quorum:
        effect = Effect.STARTS
        observed = "its members are running, but elect no leader"
        fix = "Check that the servers reach each other on port 2380, and that their disks work."
    elif stopped == silent:
        observed = f"it is not running on {', '.join(stopped)}"
        fix = "Start the stopped members again."
    else:
        observed = f"it does not answer on {', '.join(silent)}"
        fix = f"Bring back {', '.join(silent)}: check their power, network and port 2380."
    if len(servers) - len(outages) >= quorum > len(survivors):
        details.append("if only the network is split, the other side may still have a quorum")
    is_majority_missing = len(servers) > 1 and len(survivors) < quorum
    return Finding(
        f"etcd has lost its quorum: {observed}",
        code="H10.quorum",
        where="etcd",
        urgency=Urgency.CLUSTER_DOWN,
        expected=f"expected at least {quorum} of {len(servers)} members",
        details=details,
        diagnose=diagnose or [_format_peer_errors(survivors[0])],
        fix=(
            Fix(fix, effect),
            _DO_NOT_RESET,
            _KEEP_DATA_OR_RESTORE if is_majority_missing else _RESTORE,
        ),
        cause=causes.ETCD_QUORUM_CAUSE,
        suspects=silent,
        # With one server, whatever has stopped it is the whole explanation.
        symptom_of=() if servers[1:] else causes.list_etcd_outage_causes(servers[0]),
        subjects=[Subject(Kind.RKE2, name) for name in silent],
    )


def _format_peer_errors(name: str) -> str:
    """Return the command that shows which peers a member cannot reach, and why."""
    # `ss` would mislead, because connections to a host that has vanished stay established.
    logs = "/var/log/pods/kube-system_etcd-*/etcd/*.log"
    return f"on {name}: sudo sh -c 'grep -h prober {logs}' | sort | tail -n 4"


def _is_api_writing(ctx: HealthContext) -> bool:
    """Return whether a leader has just renewed its Lease, which needs etcd's quorum."""
    with suppress(InconclusiveError):
        renewals = [lease.spec.renew_time for lease in get_objects(ctx, Lease)]
        read_at = get_first_page(ctx, Lease.path).at
        ages = [abs((read_at - renewal).total_seconds()) for renewal in renewals if renewal]
        return any(age <= ctx.limits.leader_lease_age for age in ages)
    return False
