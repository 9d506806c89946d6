"""The checks of `restore after`."""

import posixpath
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import datetime
from functools import partial
from typing import Final, cast

from rke2_acceptance.cluster.inventory.tenants import is_tenant_namespace
from rke2_acceptance.cluster.queries.findings import Finding, Fix, Hint, Level
from rke2_acceptance.cluster.queries.host.tcp import Ports, TcpResult
from rke2_acceptance.cluster.queries.host.units import Units, parse_start_time
from rke2_acceptance.cluster.queries.kube.lists import get_pods
from rke2_acceptance.cluster.queries.kube.nodes import Nodes
from rke2_acceptance.cluster.queries.kube.objects import parse_response
from rke2_acceptance.cluster.queries.log_lines import LogLevel, parse_log_line
from rke2_acceptance.cluster.queries.prefetch import prefetch
from rke2_acceptance.cluster.queries.requests import KubeGet
from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.common.messages.text import format_first_names
from rke2_acceptance.components.etcd.members import EtcdMetrics
from rke2_acceptance.components.etcd.snapshot_files import SnapshotFiles, check_snapshot_intact
from rke2_acceptance.components.nodes.api import Api, check_api_ready
from rke2_acceptance.components.nodes.identity import parse_kube_system_uid
from rke2_acceptance.components.nodes.journal import Journal, Journals
from rke2_acceptance.components.restore_drill.journal import (
    check_journal_becomes_clean,
    check_journal_clean,
)
from rke2_acceptance.operations.health import registry
from rke2_acceptance.operations.health.context import HealthContext
from rke2_acceptance.operations.restore import (
    conditions,
    members,
    restarts,
    scripts,
    settings,
    takeover,
)
from rke2_acceptance.operations.restore.private_files import show_private_files
from rke2_acceptance.operations.restore.summary import record_summary
from rke2_acceptance.operations.restore.takeover_commands import show_exits
from rke2_acceptance.operations.roll_checks.skips import leave_out_nodes
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.findings import Findings
lazy from rke2_acceptance.cluster.queries.kube.pods import PodSummary
lazy from rke2_acceptance.cluster.queries.prefetch import BatchClient
lazy from rke2_acceptance.operations.restore.context import RestoreContext
lazy from rke2_acceptance.operations.restore.state import NodeState

# These are the health checks of nodes, pods, the leaders' Leases, volumes, controllers and DNS.
_WORKLOAD_CHECKS: Final = ("H16", "H17", "H18", "H20", "H30", "H31")
_KUBELET_PORT: Final = 10250
_PROBE_SECONDS: Final = 3.0
_RUN_NEXT: Final = Hint("`rke2-acceptance restore next` prints what is left to do")


def get_running_cluster(ctx: RestoreContext) -> Cluster:
    """Return the cluster without the nodes that are declared off, or have never joined."""
    unjoined = ctx.observation.unjoined_agents
    nodes = tuple(node for node in ctx.cluster.nodes if node.name not in unjoined)
    cluster = ctx.without_unapplied_kubeconfig(replace(ctx.cluster, nodes=nodes))
    return leave_out_nodes(cluster, ctx.attempt.off, "")


def check_steps_finished(ctx: RestoreContext) -> Iterator[Finding]:
    """Yield a finding for each node that was not started, or has a guard or a changed `server`."""
    observation = ctx.observation
    if findings := list(members.check_servers(ctx.attempt, observation)):
        # Whatever else is left depends on what those nodes are.
        show_exits(ctx)
        yield from findings
        return
    started = {state.name for state in observation.list_marked(ctx.attempt.id, "started")}
    if not ctx.attempt.has_reset:
        yield Finding("the snapshot has not been restored", hint=_RUN_NEXT)
        return
    for name, state in observation.nodes.items():
        if name not in started and not (state.is_server or state.is_held or ctx.attempt.version):
            # The cluster runs without this agent's restart, so the gate `complete` reports it.
            continue
        if _has_joined_afterwards(ctx, state):
            continue
        if name not in started:
            yield Finding("was not started by this restore", where=name, hint=_RUN_NEXT)
        elif state.has_guard or state.has_open_attempt:
            yield Finding("still has the start guard", where=name, hint=_RUN_NEXT)
        elif state.settings.error:
            yield Finding(state.settings.error, level=Level.UNKNOWN)
        elif state.settings.has_server_drop_in:
            hint = Fix(f"remove {state.settings.config_file}.d/{scripts.SERVER_DROP_IN}")
            yield Finding("`server` has not been put back", where=name, hint=hint)
    for name in observation.objects.absent_nodes if observation.objects else ():
        if not observation.list_marked(ctx.attempt.id, f"deleted-{name}"):
            yield Finding("is gone, but its Node has not been deleted", where=name, hint=_RUN_NEXT)


def _has_joined_afterwards(ctx: RestoreContext, state: NodeState) -> bool:
    """Return whether the node was added or rebuilt after the restore had been completed."""
    attempt = ctx.attempt
    restored = ctx.observation.list_marked(attempt.id, "reset")
    is_complete = attempt.is_over and any("started" in first.markers for first in restored)
    return is_complete and not state.record.id


def check_one_etcd_cluster(ctx: RestoreContext) -> Iterator[Finding]:
    """Yield findings unless the running servers are the voters of one etcd without an alarm."""
    cluster = get_running_cluster(ctx)
    yield from conditions.check_quorum(cluster, ctx.observation)
    states = [ctx.observation.nodes[node.name] for node in cluster.etcd_nodes]
    ctx.facts["servers"] = list(map(conditions.describe_server, states))
    if len({frozenset(state.members) for state in states}) > 1:
        yield Finding("the servers do not list the same etcd members")
    for state in states:
        if len(state.members) > len(states):
            yield Finding(f"etcd lists {conditions.format_members(state)}", where=state.name)
        alarms = ctx.query(EtcdMetrics).alarms(state.node)
        if alarms is None:
            yield Finding("etcd's alarms cannot be read", where=state.name, level=Level.UNKNOWN)
        elif alarms:
            hint = Hint("`rke2-acceptance health` shows the repair")
            yield Finding(f"etcd has the {', '.join(alarms)}", where=state.name, hint=hint)


def check_endpoint_serves_snapshot(ctx: RestoreContext) -> Iterator[Finding]:
    """Yield findings unless the endpoint and every API server have the snapshot's identity."""
    cluster = get_running_cluster(ctx)
    if ctx.attempt.off or ctx.attempt.is_before_cni:
        # Neither the credentials nor the tunnels may come from a node that is off.
        ctx.run.client.extend(cluster.with_skipped_nodes)
    yield from check_api_ready(Api(cluster, ctx.client).readyz_through_vip(), cluster)
    request = KubeGet("/api/v1/namespaces/kube-system", ctx.limits.api_request)
    uids = {node.name: ctx.observation.nodes[node.name].uid for node in cluster.api_servers}
    response = ctx.client.send([request])[request]
    uids[str(cluster.api_endpoint)] = parse_response(response, parse_kube_system_uid)
    for where, uid in uids.items():
        if uid != ctx.attempt.uid:
            expected = f"expected the snapshot's {ctx.attempt.uid}"
            yield Finding(
                f"kube-system has the UID {uid or 'none'}", where=where, expected=expected
            )


def check_journal_since_start(ctx: RestoreContext, node: Node) -> Findings:
    """Return findings about crashes and corruption since the server's start."""
    since = running_since = ctx.observation.nodes[node.name].started_at
    unit = ctx.query(Units).rke2_in_utc(node)
    # A server that has joined by itself was running before the restore recorded its start.
    if unit.started:
        with suppress(ParseError):
            running_since = int(parse_start_time(unit.started).timestamp())
            since = min(since or running_since, running_since)
    refresh = partial(ctx.query(Journals).for_node.refresh, node, since)
    pending = [refresh()]
    restarts = 0
    if has_failed := _has_only_failed_starts(pending[0], running_since):
        restarts = unit.restarts or 0
        ctx.warn(f"{node.name}: RKE2 exited at its first starts, and has run since a later one")

    def read_journal() -> Journal:
        journal = pending.pop() if pending else refresh()
        if not has_failed:
            return journal
        entries = tuple(entry for entry in journal.server if entry.timestamp >= running_since)
        return replace(journal, since=running_since, server=entries)

    if not ctx.request.may_wait:
        return check_journal_clean(read_journal(), ctx.limits, restarts)
    within = ctx.limits.journal_quiet
    return check_journal_becomes_clean(read_journal, ctx.wait, ctx.limits, restarts, within=within)


def _has_only_failed_starts(journal: Journal, running_since: int) -> bool:
    """Return whether RKE2 exited with an error before its present run, and had never been up.

    `next` has quoted that error, whose cause is gone. A crash may mean damaged data, and counts.
    """
    earlier = (entry for entry in journal.server if entry.timestamp < running_since)
    lines = [parse_log_line(entry.text or "") for entry in earlier]
    levels = {line.level for line in lines}
    was_up = any("up and running" in line.text for line in lines)
    return LogLevel.FATAL in levels and LogLevel.PANIC not in levels and not was_up


def check_new_snapshot(ctx: RestoreContext) -> Findings:
    """Return findings unless a server has a complete snapshot of the restored cluster."""
    files = ctx.query(SnapshotFiles)
    hint = Fix(f"on {ctx.attempt.server}: sudo rke2 etcd-snapshot save")
    for node in get_running_cluster(ctx).etcd_nodes:
        started_at = ctx.observation.nodes[node.name].started_at
        recent = {
            path: file.modified
            for path, file in files.on_server(node).items()
            if file.modified.timestamp() >= started_at
            and not path.endswith(".part")
            and not posixpath.basename(path).startswith("before-restore-")
        }
        if not recent:
            continue
        path = max(recent, key=recent.__getitem__)
        ctx.facts["snapshot"] = {"node": node.name, "path": path}
        if not path.endswith(".zip"):
            return check_snapshot_intact(files.file_details(node.name, path), node.name, path)
        if files.is_archive_intact(node.name, path):
            return ()
        return (Finding("the new snapshot is truncated or corrupt", where=node.name, hint=hint),)
    return (Finding("no snapshot was taken since the restore", hint=hint),)


def check_rollback_holds(ctx: RestoreContext) -> Iterator[Finding]:
    """Yield a finding for each node on another version, and each Plan that would upgrade again."""
    version = ctx.attempt.version
    for name, state in ctx.observation.nodes.items():
        if state.version != version:
            yield Finding(f"has RKE2 {state.version}", where=name, expected=f"expected {version}")
    if ctx.observation.objects is None:
        yield Finding("the Plans could not be listed", level=Level.UNKNOWN)
        return
    for plan in ctx.observation.objects.unheld_plans:
        hint = Fix(f"kubectl label nodes --all --overwrite plan.upgrade.cattle.io/{plan}=disabled")
        yield Finding(f"the Plan {plan} could upgrade the nodes again", hint=hint)


def check_no_server_left_off(ctx: RestoreContext) -> Iterator[Finding]:
    """Yield a finding for each node that is still off, or that runs as it did before the reset.

    An agent that is powered off fails only a rollback, because its boot restarts everything.
    """
    yield from _check_nothing_stale(ctx)
    for node in ctx.cluster.nodes:
        if node.name not in ctx.attempt.off or node.name in ctx.attempt.destroyed:
            continue
        if node in ctx.cluster.workers:
            problem = (
                "the newer version" if ctx.attempt.version else "an outdated token or a start guard"
            )
            level = Level.FAIL if ctx.attempt.version else Level.WARN
        else:
            problem = "its old database"
            level = Level.FAIL
        yield Finding(
            f"{node.name} is still off, and may have {problem}",
            level=level,
            hint=Hint(
                f"boot it while the other nodes that are off stay off, and at once add "
                f"`--back={node.name}` to `next`, which prints how to stop its RKE2 "
                "and let it rejoin\n"
                f'if it is wiped, add `--destroyed="{node.name}: HOW" --authorize=NAME` to `after`'
            ),
        )


def _check_nothing_stale(ctx: RestoreContext) -> Iterator[Finding]:
    """Yield a finding for each node whose kubelet or platform may have a stale cache."""
    attempt = ctx.attempt
    observation = ctx.observation
    for state in observation.list_unmarked(attempt.id, "started"):
        if _has_joined_afterwards(ctx, state):
            continue
        yield Finding("has not been restarted since the reset", where=state.name, hint=_RUN_NEXT)
    for name in observation.unreachable_agents:
        hint = Hint(f"once it answers, {_RUN_NEXT}\n{conditions.format_off_hint(name)}")
        yield Finding("is unreachable, and may not have been restarted", where=name, hint=hint)
    for state in restarts.list_stale_agents(attempt, observation):
        observed = f"has not been restarted {restarts.AFTER_RETURN}"
        yield Finding(observed, where=state.name, hint=_RUN_NEXT)
    since = restarts.AFTER_RETURN if attempt.restart_round else "since the reset"
    for state in restarts.list_stale_platforms(attempt, observation):
        observed = f"the containers of its platform have not been restarted {since}"
        yield Finding(observed, where=state.name, hint=_RUN_NEXT)
    yield from restarts.check_restarted_by_hand(attempt, observation)
    kubelets = {
        f"{scripts.get_node_address(node)}/{_KUBELET_PORT}": node.name
        for node in ctx.cluster.workers
        if node.name in attempt.off and node.name not in attempt.destroyed
    }
    if kubelets:
        results = ctx.query(Ports).probe(
            observation.servers[0].name, list(kubelets), _PROBE_SECONDS
        )
        for target, name in kubelets.items():
            if results[target] is TcpResult.OPEN:
                hint = Fix(f"power it off, or add `--back={name}` to `next`, which restarts it")
                yield Finding("is declared off, but its kubelet runs", where=name, hint=hint)


def complete_attempt(ctx: RestoreContext) -> None:
    """Record that the restore is complete, and show what the operator still has to know."""
    attempt = ctx.attempt
    attempt.is_over = True
    takeover.save_attempt(ctx)
    ctx.log_progress()
    record_summary(ctx)
    ctx.conclude(f"The cluster is restored{f' on {attempt.version}' if attempt.version else ''}.")
    notes = ["Copy the new snapshot off the servers."]
    if attempt.restart_round or not attempt.version:
        notes.append("Restart operators, CSI controllers and GitOps, whose caches may be stale.")
        notes += _list_remaining_restarts(ctx)
    if attempt.is_before_cni:
        notes.append("Cilium is not installed yet, so readiness, pods and DNS are not checked.")
    else:
        notes.append(
            "Run `rke2-acceptance network`, which tries a new pod and Service on every node."
        )
    if ctx.observation.list_marked(attempt.id, "token-set"):
        notes.append(
            f"Put the snapshot's token into your settings, and remove {scripts.TOKEN_DROP_IN}."
        )
    notes += list_lost_registration_addresses(ctx)
    if attempt.plans:
        notes.append("A Plan stays held until you remove its label plan.upgrade.cattle.io/NAME.")
    ctx.show("note", notes)
    ctx.show("kept", conditions.list_preserved_data(attempt, ctx.observation))
    show_private_files(ctx)
    if any(state.has_drill_guard for state in ctx.observation.servers):
        ctx.show("next", ["to end the restore drill's FREEZE:", ctx.run.format_command("status")])


def list_lost_registration_addresses(ctx: RestoreContext) -> Iterator[str]:
    """Yield a note for each destroyed server that other nodes still name as `server`."""
    for server in ctx.cluster.control_planes:
        addresses = {server.name, scripts.get_node_address(server)}
        names = [
            state.name
            for state in ctx.observation.nodes.values()
            if settings.get_probe_target(state.settings.server_url).partition("/")[0] in addresses
        ]
        if names and server.name in ctx.attempt.destroyed:
            yield (
                f"Change `server` on {format_first_names(names, 8)}: it names {server.name}, "
                "which is gone, so RKE2 may not start there again."
            )


def _list_remaining_restarts(ctx: RestoreContext) -> Iterator[str]:
    """Yield a note for the restarts that the restore has left to the operator."""
    states = ctx.observation.nodes.values()
    missed = [state for state in states if restarts.has_missed_round(ctx.attempt, state)]
    if agents := [state.name for state in missed if not state.is_server]:
        yield f"Unless you have done so, restart rke2-agent on {format_first_names(agents, 8)}."
    never_restarted = [
        state
        for state in ctx.observation.list_unmarked(ctx.attempt.id, "refreshed", "no-containers")
        if not (state.has_old_script and (state.is_server or ctx.attempt.version))
    ]
    if stale := sorted({state.name for state in (*missed, *never_restarted)}):
        names = format_first_names(stale, 8)
        yield f"Also restart the pods of kube-proxy, the CNI, DNS and ingress on {names}."


def check_workloads(ctx: RestoreContext) -> Iterator[Finding]:
    """Yield the failures of health's checks of nodes and workloads, without a grace period."""
    if ctx.attempt.is_before_cni:
        # Without a CNI, no node is Ready and no pod of the pod network starts.
        registered = ctx.query(Nodes).via_api().names
        for name in sorted(ctx.observation.nodes.keys() - registered):
            yield Finding("has no Node in the restored cluster", where=name)
        return
    cluster = get_running_cluster(ctx).with_skipped_nodes
    cluster = replace(cluster, limits=replace(cluster.limits, transition=0.0))
    checks = registry.list_speculative_checks(cluster, _WORKLOAD_CHECKS)
    now = prefetch(cast("BatchClient", ctx.client), checks, include_secrets=True)
    for check_id in _WORKLOAD_CHECKS:
        health = HealthContext.without_history(cluster, ctx.client, check_id)
        health = replace(health, was_disrupted=lambda _, moment: _is_before_end(ctx, moment))
        findings = registry.run_health_check(replace(health, now=now, skipped=ctx.attempt.off))
        yield from (
            finding
            for finding in findings
            if finding.level is not Level.WARN and finding.where not in ctx.attempt.destroyed
            # The restore itself restarts containers, and no wait would lower their counts.
            if finding.code != "H17.restarts"
        )
    if ctx.attempt.off:
        pods = get_pods(HealthContext.without_history(cluster, ctx.client, "H17"))
        yield from check_stranded_pods(pods, ctx.attempt.off, cluster.platform_namespaces)


def _is_before_end(ctx: RestoreContext, moment: datetime) -> bool:
    """Return whether the restore was not complete yet. Containers exit while etcd is down."""
    logged = ctx.run.read_log().restores.by_id.get(ctx.attempt.id)
    return not (logged and logged.ended_at and logged.ended_at < moment)


def check_stranded_pods(
    pods: Sequence[PodSummary], off: Collection[str], platform: Sequence[str] | None
) -> Iterator[Finding]:
    """Yield a finding for each workload with pods on nodes that are off.

    Their status is the snapshot's, so they may look Ready. It is a failure if a workload of
    the platform has no other pod that is Ready, and otherwise a warning.
    """
    served = {pod.workload for pod in pods if pod.ready and pod.node not in off}
    stranded: dict[str, list[PodSummary]] = {}
    for pod in pods:
        if pod.node in off and not pod.finished and pod.owner not in {"DaemonSet", "Node"}:
            stranded.setdefault(pod.workload, []).append(pod)
    for workload, group in stranded.items():
        first = group[0]
        is_tenant = is_tenant_namespace(first.namespace, platform)
        is_down = workload not in served and not first.runs_to_completion
        names = format_first_names([f"{pod.name} on {pod.node}" for pod in group], 3)
        observed = f"has pods that are stranded on nodes that are off: {names}"
        steps = [
            pod.kubectl("delete", "pod", "--wait=false")
            for pod in group[:3]
            if pod.owner == "ReplicaSet" and not pod.deletion_due
        ]
        if steps:
            steps.insert(0, "to have them replaced now, instead of after a few minutes:")
        elif first.owner != "ReplicaSet":
            steps = ["bring the node back, or declare it destroyed so that its Node is deleted"]
        yield Finding(
            f"{observed}, and no other pod is Ready" if is_down else observed,
            where=workload,
            level=Level.FAIL if is_down and not is_tenant else Level.WARN,
            hint=Fix("\n".join(steps)),
        )
