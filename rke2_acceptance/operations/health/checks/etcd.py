"""H7 to H10: etcd has space, is fast enough, its members agree, and each etcd node has a voter."""

from collections.abc import Iterable, Iterator
from typing import Final

from rke2_acceptance.cluster.queries.context import Measurement
from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level, Urgency, declare_steps
from rke2_acceptance.cluster.queries.host.units import format_unit_hint
from rke2_acceptance.cluster.queries.kube.nodes import Nodes
from rke2_acceptance.cluster.queries.subjects import Kind, Subject
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.messages.text import format_count
from rke2_acceptance.components.etcd.causes import (
    ALARM_CAUSES,
    list_alarm_causes,
)
from rke2_acceptance.components.etcd.clusters import MAY_DROP_MEMBER, EtcdClusters
from rke2_acceptance.components.etcd.etcd import (
    Etcd,
    build_split_finding,
    check_etcd_voter_on_every_server,
    format_member,
)
from rke2_acceptance.components.etcd.leftovers import LeftoverMember, list_leftover_members
from rke2_acceptance.components.etcd.majority import count_quorum
from rke2_acceptance.components.etcd.members import EtcdMembers, EtcdMetrics
from rke2_acceptance.components.etcd.reclaim import (
    format_etcdctl_for,
    format_size,
    list_reclaim_steps,
)
from rke2_acceptance.components.etcd.status import (
    EtcdStatus,
    check_etcd_members_caught_up,
    check_etcd_voter_condition,
)
from rke2_acceptance.components.nodes.installation import Installation
from rke2_acceptance.operations.diagnosis import causes
from rke2_acceptance.operations.diagnosis.causes import (
    API_CAUSE,
    ETCD_NOSPACE_CAUSE,
    ETCD_QUORUM_CAUSE,
    etcd_member_cause,
    list_etcd_outage_causes,
)
from rke2_acceptance.operations.health.checks.quorum import UNREACHABLE_CAUSE, check_quorum
from rke2_acceptance.operations.health.rates import (
    MIN_OBSERVATIONS,
    forecast_hours,
    measure_process_growth,
    measure_share,
)
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.cluster.queries.metrics import Metrics
lazy from rke2_acceptance.components.etcd.status import MemberState
lazy from rke2_acceptance.operations.health.context import HealthContext

_SIZE_CAUSE: Final = "etcd size"
_MAINTENANCE: Final = (Effect.CHANGES_ETCD, Effect.CHANGES_ETCD_ITSELF)
_COUNT_OBJECTS_COMMAND: Final = (
    "kubectl get --raw /metrics | grep -E '^apiserver_(storage|resource)_objects'"
    " | sort -gk2 | tail"
)

_FSYNC_METRIC: Final = "etcd_disk_wal_fsync_duration_seconds"
_COMMIT_METRIC: Final = "etcd_disk_backend_commit_duration_seconds"
_PEER_RTT_METRIC: Final = "etcd_network_peer_round_trip_time_seconds"
_REQUEST_DURATION_METRIC: Final = "grpc_server_handling_seconds"
_HANDLED_REQUESTS_METRIC: Final = "grpc_server_handled_total"
_SERVER_ERRORS: Final = (
    'code="(Unknown|FailedPrecondition|ResourceExhausted|Internal|Unavailable|DataLoss'
    '|DeadlineExceeded)"'
)


def check_quota(ctx: HealthContext) -> Iterator[Finding]:
    """Yield findings for alarms, and for databases that are full, filling up or fragmented."""
    members = ctx.query(EtcdMembers).responding()
    installation = ctx.query(Installation)
    is_full = any("NOSPACE" in error for member in members for error in member.errors)
    if is_full:
        steps = list_reclaim_steps(installation, members, disarm=True)
        yield Finding(
            "etcd has a NOSPACE alarm and refuses all writes",
            code="H7.nospace",
            where="etcd",
            urgency=Urgency.CLUSTER_DOWN,
            details=tuple(_describe_size(member) for member in members),
            diagnose=(_COUNT_OBJECTS_COMMAND,),
            fix=[Fix(step, *_MAINTENANCE) for step in steps],
            cause=ETCD_NOSPACE_CAUSE,
            waivable_as=tuple(("H7", member.node) for member in members),
        )
    for node in ctx.cluster.etcd_nodes:
        findings = _check_database(ctx, node, ETCD_NOSPACE_CAUSE if is_full else _SIZE_CAUSE)
        for finding in _attach_causes(ctx, ctx.isolate(node.name, findings)):
            if finding.cause == _SIZE_CAUSE:
                steps = list_reclaim_steps(installation, members, disarm=False)
                yield finding.copy_with(fix=tuple(Fix(step, *_MAINTENANCE) for step in steps))
            else:
                yield finding


def check_consistency(ctx: HealthContext) -> Iterator[Finding]:
    """Yield findings unless the members follow one leader and have the same data."""
    cluster = ctx.cluster
    members = ctx.query(EtcdMembers).responding()
    following = sum(member.has_leader for member in members)
    servers = len(cluster.etcd_nodes)
    ctx.record(Measurement("etcd_members_with_leader", following, minimum=servers))
    has_quorum = following >= count_quorum(min_voters=servers)
    for member in members:
        if not member.has_leader:
            name = member.node
            yield Finding(
                "the etcd member has no leader",
                code="H8.no-leader",
                where=name,
                urgency=Urgency.CLUSTER_DOWN,
                diagnose=(format_unit_hint(name, "rke2-server"),),
                # While the others have a leader, only this member is cut off.
                cause=etcd_member_cause(name) if has_quorum else ETCD_QUORUM_CAUSE,
                symptom_of=("H10.quorum etcd",),
                subjects=[Subject(Kind.RKE2, name)],
            )
    sample = ctx.query(EtcdStatus).via_all_servers.polling()

    def compare_members() -> Iterator[Finding]:
        views = sample()
        revisions: dict[int, set[int]] = {}
        for view in views:
            for status in getattr(view.cluster_status, "statuses", ()):
                revisions.setdefault(status.applied, set()).add(status.revision)
        if any(len(values) > 1 for values in revisions.values()):
            node = cluster.etcd_nodes[0]
            etcdctl = format_etcdctl_for(ctx.query(Installation), node)
            yield Finding(
                "etcd members that have applied the same entries have different revisions",
                code="H8.diverged",
                where="etcd",
                urgency=Urgency.CLUSTER_DOWN,
                diagnose=(f"on {node.name}: {etcdctl} endpoint hashkv --cluster -w table",),
                fix=declare_steps(
                    Effect.HARMLESS,
                    "Change nothing until you know which member differs from the others.",
                ),
            )
        yield from ctx.from_gate(
            "H8.member",
            "etcd",
            lambda: check_etcd_members_caught_up(views, cluster, cluster.etcd_nodes),
        )

    # The members answer one after another while the cluster writes, so a difference must persist.
    findings = list(compare_members())
    differ = any(finding.level is Level.FAIL for finding in findings)
    if differ and (split := _find_split(ctx)):
        yield split
    else:
        yield from _attach_causes(ctx, compare_members() if differ else findings)


def check_members(ctx: HealthContext) -> Iterator[Finding]:
    """Yield findings unless every etcd node has exactly one healthy, voting member."""
    cluster = ctx.cluster
    servers = cluster.etcd_nodes
    if split := _find_split(ctx):
        yield split
        return
    yield from check_quorum(ctx)
    if len(servers) % 2 == 0:
        yield Finding(
            f"etcd has {len(servers)} members, which survive no more failures than "
            f"{len(servers) - 1} would",
            code="H10.even",
            where="etcd",
            level=Level.WARN,
            urgency=Urgency.AT_RISK,
            expected="expected an odd number",
            fix=(Fix("Add one more server with etcd."),),
        )
    membership = ctx.query(Etcd).membership
    for check in (
        lambda: check_etcd_voter_on_every_server(membership(), cluster),
        lambda: check_etcd_voter_condition(ctx.query(Nodes).via_api(), servers),
    ):
        yield from _attach_causes(ctx, ctx.from_gate("H10.member", "etcd", check))


def _find_split(ctx: HealthContext) -> Finding | None:
    """Return the finding for several etcd clusters, which replaces those about single members."""
    clusters = ctx.query(EtcdClusters).running()
    if len(clusters) < 2:
        return None
    return build_split_finding(len(clusters)).copy_with(
        code=f"{ctx.check}.member",
        where="etcd",
        urgency=Urgency.CLUSTER_DOWN,
        # Whatever follows from a lost quorum can also follow from this.
        cause=ETCD_QUORUM_CAUSE,
        symptom_of=("H8.member etcd",) if ctx.check == "H10" else (),
        # Waivers may name the server that reports it.
        waivable_as=((ctx.check, clusters[0].servers[0].name),),
    )


def _check_database(ctx: HealthContext, node: Node, cause: str) -> Iterator[Finding]:
    """Yield findings if the member's database is nearly full, fragmented or has errors."""
    member = ctx.query(EtcdMembers).on_node(node)
    limits = ctx.limits
    percent = 100 * member.size / member.quota
    limit = limits.etcd_quota_percent
    used = Measurement("etcd_quota_used", percent, "percent", node.name, None, limit, trend=True)
    ctx.record(used)
    ctx.record(Measurement("etcd_size", member.size, "bytes", node.name))
    ctx.record(Measurement("etcd_in_use", member.in_use, "bytes", node.name))
    finding = Finding(
        f"etcd is at {percent:.0f} % of its quota",
        code="H7.quota",
        where=node.name,
        expected=f"expected under {limit:g} %",
        details=(_describe_size(member),),
        diagnose=(_COUNT_OBJECTS_COMMAND,),
        cause=cause,
    )
    warning = finding.copy_with(level=Level.WARN, urgency=Urgency.AT_RISK, expected="")
    reclaimable = member.size * limits.etcd_in_use_percent / 100
    if percent >= limit:
        yield finding
    elif hours := forecast_hours(ctx, used, 100):
        message = f"etcd will reach its quota in about {hours:.0f} hours at its current growth"
        yield warning.copy_with(code="H7.growth", observed=message)
    elif limits.etcd_defragment_bytes < member.in_use < reclaimable:
        message = f"only {100 * member.in_use / member.size:.0f} % of etcd's file is in use"
        yield warning.copy_with(code="H7.fragmented", observed=message)
    for error in member.errors:
        if "NOSPACE" not in error:
            yield Finding(
                f"etcd reports an error: {error}",
                code="H7.error",
                symptom_of=list_alarm_causes(error),
                where=node.name,
                diagnose=(format_unit_hint(node.name, "rke2-server"),),
            )


def _describe_size(member: MemberState) -> str:
    """Format an etcd member's database size, the part in use and its quota."""
    size, in_use, quota = map(format_size, (member.size, member.in_use, member.quota))
    return f"{member.node}: {size} on disk, {in_use} in use, quota {quota}"


def _find_leftover(ctx: HealthContext, finding: Finding) -> LeftoverMember | None:
    """Return the leftover member that a server's report about the members is about, if any."""
    if not finding.symptom_of:
        return None
    leftovers = list_leftover_members(ctx.query(Etcd).membership(), ctx.cluster)
    return next(
        (leftover for leftover in leftovers if leftover.causes & {*finding.symptom_of}), None
    )


def _describe_leftover(ctx: HealthContext, leftover: LeftoverMember, report: Finding) -> Finding:
    """Return a finding that blames the leftover member instead of the server that reported it."""
    member = leftover.member
    server = ctx.cluster.etcd_nodes[0]
    etcdctl = f"on {server.name}: {format_etcdctl_for(ctx.query(Installation), server)}"
    if report.check == "H8":
        state = "does not report its status"
    elif not member.started:
        state = "has not started"
    elif member.learner:
        state = "is a learner"
    else:
        state = "is running" if leftover.responds else "is not healthy"
    join = "If it is a server of this cluster, let it finish joining and add it to the inventory."
    fix = [Fix(join, Effect.STARTS)]
    if leftover.is_removable:
        steps = (
            "Only if its machine is gone for good, take a snapshot and remove the member.",
            f"{etcdctl} member remove {member.id:x}",
        )
        fix += [Fix(step, *_MAINTENANCE, requires=MAY_DROP_MEMBER) for step in steps]
    return Finding(
        f"etcd has an extra member, which {state}",
        code=report.code,
        where="etcd",
        details=(format_member(member),),
        diagnose=(f"{etcdctl} member list -w table",),
        fix=tuple(fix),
        cause="extra etcd member",
        # Waivers may name the server that reports the member.
        waivable_as=((report.check, report.where),),
    )


def _attach_causes(ctx: HealthContext, findings: Iterable[Finding]) -> Iterator[Finding]:
    """Yield the findings with their causes, because every member reports the same problem."""
    servers = [node.name for node in ctx.cluster.etcd_nodes]
    for finding in findings:
        name = finding.where
        # One member can report that another one is unhealthy.
        others = [server for server in finding.suspects if server != name]
        alarms = (alarm for alarm, cause in ALARM_CAUSES.items() if cause in finding.symptom_of)
        if alarm := next(alarms, None):
            yield Finding(
                f"etcd has a {alarm} alarm",
                code=f"{finding.check}.alarm",
                where="etcd",
                urgency=Urgency.CLUSTER_DOWN if alarm == "CORRUPT" else Urgency.DEGRADED,
                diagnose=finding.diagnose,
                fix=finding.fix,
                cause=ALARM_CAUSES[alarm],
                waivable_as=((finding.check, name),),
            )
        elif finding.level is Level.UNKNOWN:
            members = [name, *others]
            outages = (API_CAUSE, UNREACHABLE_CAUSE)
            yield finding.copy_with(symptom_of=(*_list_member_causes(members), *outages))
        elif leftover := _find_leftover(ctx, finding):
            yield _describe_leftover(ctx, leftover, finding)
        elif finding.cause:
            yield finding
        else:
            cause = etcd_member_cause(name) if name in servers else "etcd members"
            # The member that is reported explains the report better than the reporter's own faults.
            causes = (*_list_member_causes(others), *list_etcd_outage_causes(name))
            yield finding.copy_with(cause=cause, symptom_of=causes)


def _list_member_causes(names: Iterable[str]) -> Iterator[str]:
    """Yield the causes that stand for the members on these servers, or would explain them."""
    for name in names:
        yield from (*list_etcd_outage_causes(name), etcd_member_cause(name))


def check_performance(ctx: HealthContext) -> Iterator[Finding]:
    """Yield findings for each member's latencies, errors and elections in the last 24 hours."""
    dead_members = causes.list_dead_member_ids(*(node.name for node in ctx.cluster.etcd_nodes))
    for node in ctx.cluster.etcd_nodes:
        outages = (*_list_member_causes([node.name]), UNREACHABLE_CAUSE)
        for finding in ctx.isolate(node.name, _check_member(ctx, node), symptom_of=outages):
            is_effect = finding.code in {"H9.elections", "H9.proposals", "H9.failed-requests"}
            explanations = (*finding.symptom_of, *dead_members)
            yield finding.copy_with(symptom_of=explanations) if is_effect else finding


def _check_member(ctx: HealthContext, node: Node) -> Iterator[Finding]:
    """Yield findings if too many of the member's operations were slow or failed."""
    metrics, limits = ctx.query(EtcdMetrics).metrics(node), ctx.limits
    for code, operations, histogram, seconds, level in (
        ("H9.fsync", "fsyncs", _FSYNC_METRIC, limits.etcd_fsync_fail, Level.FAIL),
        ("H9.fsync", "fsyncs", _FSYNC_METRIC, limits.etcd_fsync_warn, Level.WARN),
        ("H9.commit", "commits", _COMMIT_METRIC, limits.etcd_commit_fail, Level.FAIL),
        (
            "H9.peer-latency",
            "peer round trips",
            _PEER_RTT_METRIC,
            limits.etcd_request_warn,
            Level.WARN,
        ),
        (
            "H9.slow-requests",
            "requests",
            _REQUEST_DURATION_METRIC,
            limits.etcd_request_warn,
            Level.WARN,
        ),
    ):
        # A single member has no peers, and requests are only timed with `metrics=extensive`.
        if (
            histogram in {_PEER_RTT_METRIC, _REQUEST_DURATION_METRIC}
            and f"{histogram}_bucket" not in metrics.series
        ):
            continue
        slower = metrics.count_slower(histogram, seconds)
        counts = (slower.slow, slower.total)
        percent = _measure_percent(ctx, f"{node.name} {operations} {seconds:g}", metrics, counts)
        if level is Level.FAIL:
            name, limit = f"etcd_slow_{operations}", limits.etcd_slow_percent
            ctx.record(Measurement(name, percent, "percent", node.name, maximum=limit))
        if percent > limits.etcd_slow_percent:
            message = f"{percent:.1f} % of etcd's {operations} took longer than {slower.describe()}"
            yield _build_finding(code, node, message, level)
    if _HANDLED_REQUESTS_METRIC in metrics.series:
        counts = (
            metrics.total(_HANDLED_REQUESTS_METRIC, _SERVER_ERRORS),
            metrics.total(_HANDLED_REQUESTS_METRIC),
        )
        percent = _measure_percent(ctx, f"{node.name} failed requests", metrics, counts)
        if percent > limits.etcd_failed_requests_percent:
            yield _build_finding(
                "H9.failed-requests", node, f"{percent:.1f} % of etcd's requests failed"
            )
    yield from _check_counters(ctx, node, metrics)


def _check_counters(ctx: HealthContext, node: Node, metrics: Metrics) -> Iterator[Finding]:
    """Yield findings for the last day's leader elections, slow applies and failed proposals."""

    def measure(counter: str, metric: str, initial: int = 0) -> int:
        name = f"{node.name} {counter}"
        value = int(metrics.total(metric))
        return measure_process_growth(ctx, name, value, metrics.start_time, initial=initial)

    limits = ctx.limits
    # A member that starts counts the leader that it finds, even without an election.
    elections = measure("elections", "etcd_server_leader_changes_seen_total", initial=1)
    ctx.record(Measurement("etcd_elections", elections, "", node.name, None, limits.etcd_elections))
    if elections:
        level = Level.FAIL if elections > limits.etcd_elections else Level.WARN
        message = f"etcd had {format_count(elections, 'leader election')} in 24 hours"
        yield _build_finding("H9.elections", node, message, level).copy_with(occurrences=elections)
    slow = measure("slow requests", "etcd_server_slow_apply_total")
    requests = metrics.count("etcd_mvcc_range_total") + metrics.count("etcd_mvcc_put_total")
    counts = (metrics.total("etcd_server_slow_apply_total"), requests)
    percent = _measure_percent(ctx, f"{node.name} slow applies", metrics, counts)
    if slow > limits.etcd_slow_applies and percent > limits.etcd_slow_percent:
        yield _build_finding(
            "H9.slow-requests", node, f"etcd applied {slow} requests slowly in 24 hours"
        )
    if (metric := "etcd_server_proposals_failed_total") in metrics.series:
        failed = measure("failed proposals", metric)
        if failed > limits.etcd_failed_proposals:
            yield _build_finding(
                "H9.proposals", node, f"{failed} of etcd's proposals failed in 24 hours"
            )


def _measure_percent(
    ctx: HealthContext, name: str, metrics: Metrics, counts: tuple[float, float]
) -> float:
    """Return the increase of the first counter as a percentage of that of the second."""
    part, total = measure_share(ctx, name, metrics.start_time, counts)
    return 100 * part / max(total, MIN_OBSERVATIONS)


def _build_finding(code: str, node: Node, message: str, level: Level = Level.WARN) -> Finding:
    """Return a finding about the performance of the node's etcd member."""
    # Failed writes and elections are what an alarm or a lost member leads to; a slow disk is not.
    is_slow_disk = code in {"H9.fsync", "H9.commit"}
    explanations = (ETCD_NOSPACE_CAUSE, ETCD_QUORUM_CAUSE, causes.ETCD_SLOW_DISK_CAUSE)
    return Finding(
        message,
        code=code,
        where=node.name,
        level=level,
        urgency=Urgency.DEGRADED if level is Level.FAIL else Urgency.AT_RISK,
        diagnose=(f"on {node.name}: vmstat 1 5",),
        fix=declare_steps(
            Effect.HARMLESS,
            "Find out what competes with etcd for its disk, CPU or network.",
        ),
        cause=causes.ETCD_SLOW_DISK_CAUSE if is_slow_disk else "etcd performance",
        symptom_of=() if is_slow_disk else explanations,
    )
