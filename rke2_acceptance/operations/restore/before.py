"""The checks of `restore before` that are about the nodes and the attempt."""

import re
import shutil
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path, PurePosixPath
from typing import Final

import msgspec

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries.findings import Finding, Fix, Hint, Level
from rke2_acceptance.cluster.queries.host.units import get_rke2_unit_name
from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode, parse_nodes
from rke2_acceptance.cluster.queries.results import parse_stdout, require_success
from rke2_acceptance.common.messages.text import format_first_names
from rke2_acceptance.components.control_plane.outage import Mounts
from rke2_acceptance.components.etcd.snapshot_files import check_enough_space, parse_available_bytes
from rke2_acceptance.components.nodes.api import Api, check_api_ready
from rke2_acceptance.components.nodes.killall import Killall, check_killall_is_safe
from rke2_acceptance.components.nodes.private_files import build_root_request
from rke2_acceptance.components.nodes.rancher import RANCHER_FILE
from rke2_acceptance.components.nodes.setting_keys import BOOLEANS, get_value
from rke2_acceptance.components.nodes.startup import Startup
from rke2_acceptance.operations.restore import baselines, conditions, members, sightings, takeover
from rke2_acceptance.operations.restore.attempt import Attempt, create_attempt_id
from rke2_acceptance.operations.restore.observation import RestoreObserver
from rke2_acceptance.operations.restore.rollback_checks import check_rollback_prepared
from rke2_acceptance.operations.restore.scripts import SYSTEM_PATHS
from rke2_acceptance.operations.restore.settings import check_correctable
from rke2_acceptance.operations.restore.summary import record_summary
from rke2_acceptance.operations.restore.takeover_commands import show_exits
from rke2_acceptance.procedures.rolls.version import parse_kubernetes_version
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.cluster.queries.requests import CommandResult
lazy from rke2_acceptance.operations.restore.context import RestoreContext
lazy from rke2_acceptance.operations.restore.state import AttemptRecord, NodeState

_DEFAULT_QUOTA_BYTES: Final = 2 << 30
_MAX_NAMES: Final = 10


def begin_attempt(ctx: RestoreContext) -> None:
    """Draft an attempt. A stored one permits no further change until this `before` has passed."""
    if stored := ctx.run.workspace.load():
        stored.is_checked = False
        ctx.run.workspace.save(stored)
    names = tuple(node.name for node in ctx.cluster.nodes)
    ctx.run.attempt = Attempt(server=ctx.request.server, nodes=names)
    ctx.log_statements()
    ctx.add_statements()
    for record in _list_unfinished(ctx)[:1]:
        if record.id not in {*ctx.request.replaced, *_list_cancelled(ctx)}:
            _take_over(ctx, record.id)
    for name in ctx.observation.unreachable_agents:
        ctx.warn(
            f"{name} is unreachable. The restore is incomplete until it has restarted that agent."
        )


def check_nodes_known(ctx: RestoreContext) -> Iterator[Finding]:
    """Yield the findings about the nodes, with the advice that fits a restore which is open."""
    keeps_data = ctx.request.keeps_data
    findings = list(conditions.check_nodes_accounted_for(ctx.observation, keeps_data=keeps_data))
    if earlier := _find_open_attempt(ctx):
        # What this command sees must be remembered, even if the command fails.
        run = replace(ctx.run, attempt=earlier, has_checked_sightings=True)
        earlier_ctx = replace(ctx, run=run)
        takeover.remember_sightings(earlier_ctx)
        if earlier.id == ctx.run.taken_over_id:
            earlier.off = ctx.attempt.off
            earlier.destroyed = ctx.attempt.destroyed
            findings = list(members.check_servers(earlier, ctx.observation))
            show_exits(earlier_ctx)
        elif keeps_data:
            returns = sightings.check_lost_servers_are_silent(earlier, ctx.observation)
            findings = list(returns) or findings
    yield from findings


def _find_open_attempt(ctx: RestoreContext) -> Attempt | None:
    """Return the restore that is open on the nodes or on this workstation, as it was decided."""
    stored = ctx.run.workspace.load()
    attempt = stored if stored and not stored.is_over else None
    for record in _list_unfinished(ctx)[:1]:
        if not (attempt and attempt.id == record.id):
            attempt = record.to_attempt()
    if attempt:
        attempt.adopt_shared(takeover.find_newest_copy(ctx, attempt.id) or attempt)
        takeover.merge_sightings(ctx, attempt, attempt.id)
    return attempt


def _take_over(ctx: RestoreContext, attempt_id: str) -> None:
    """Adopt the decisions of an open restore. A later gate refuses any other restore than that."""
    attempt = ctx.attempt
    names = attempt.nodes
    ctx.run.taken_over_id = attempt_id
    takeover.adopt_decisions(ctx, attempt_id)
    attempt.nodes = tuple(dict.fromkeys([*names, *attempt.nodes]))
    attempt.is_over = False
    if conditions.has_stopped_server(attempt_id, ctx.observation):
        # The restore itself has taken away the API and the members that these gates look at.
        reason = f"{attempt.began_by or 'a colleague'}: it was settled before the servers stopped"
        gates = ["quorum", "loss", "identity", "reused-ids"]
        if attempt.revision:
            gates.append("inventory")
        ctx.run.settled = dict.fromkeys(gates, reason)


def _list_cancelled(ctx: RestoreContext) -> set[str]:
    """Return the ids of the restores that someone has begun to abandon."""
    states = ctx.observation.nodes.values()
    return {state.record.id for state in states if "cancelled" in state.markers}


def _list_unfinished(ctx: RestoreContext) -> list[AttemptRecord]:
    """Return the open restores, except those that are abandoned and have released every node."""
    holding = {state.record.id for state in ctx.observation.nodes.values() if state.is_held}
    released = _list_cancelled(ctx) - holding
    return [record for record in takeover.list_open_records(ctx) if record.id not in released]


def check_not_provisioned_by_rancher(ctx: RestoreContext) -> Iterator[Finding]:
    """Yield a finding if the inventory or a server's files show that Rancher has provisioned it."""
    paths = (
        file.path
        for state in ctx.observation.servers
        for file in ctx.query(Startup).sources(state.node)[1]
    )
    if ctx.cluster.has(Part.RANCHER_PROVISIONED) or any(
        path.endswith(RANCHER_FILE) for path in paths
    ):
        hint = Fix("restore the snapshot in Rancher, under Cluster Management")
        yield Finding("Rancher has provisioned this cluster, and would undo the steps", hint=hint)


def check_inventory_has_all_members(ctx: RestoreContext) -> Iterator[Finding]:
    """Yield a finding for nodes that the restore would not stop, because it does not know them."""
    servers = ctx.observation.servers
    strangers = {
        member.name or "unnamed" for state in servers for member in state.members if not member.node
    }
    registered = set(ctx.contents.nodes)
    if server := ctx.observation.find_api_server(ctx.attempt.uid):
        nodes = ctx.query(RestoreObserver).read_api(server.node, RegisteredNode.path, parse_nodes)
        registered = set(nodes.names) if nodes else registered
    if unknown := sorted(strangers | (registered - set(ctx.attempt.nodes))):
        yield Finding(
            f"the inventory lacks {format_first_names(unknown, _MAX_NAMES)}",
            details=["a server that is not stopped keeps serving the old cluster"],
            hint=Hint("add every node that still exists to the inventory"),
        )


def check_version_can_restore(ctx: RestoreContext) -> Iterator[Finding]:
    """Yield a finding if RKE2 is too old for the snapshot, or if a rollback is not prepared."""
    if ctx.request.is_rollback:
        yield from check_rollback_prepared(ctx, _get_snapshot_version(ctx))
    for name, version, distance in _compare_minor_versions(ctx):
        if distance is not None and distance < 0:
            hint = Fix("use the snapshot's version of RKE2, or an older snapshot")
            observed = f"RKE2 {version} is older than the snapshot's {_get_snapshot_version(ctx)}"
            yield Finding(observed, where=name, hint=hint)


def check_version_close_to_snapshot(ctx: RestoreContext) -> Iterator[Finding]:
    """Yield a finding if the restore would skip a minor version, or a version is not known."""
    for name, version, distance in _compare_minor_versions(ctx):
        saved = _get_snapshot_version(ctx) or "unknown version"
        if distance is None:
            observed = f"RKE2 {version} cannot be compared with the snapshot's {saved}"
            yield Finding(observed, where=name, level=Level.UNKNOWN)
        elif distance > 1:
            hint = Hint("add --rollback to install the snapshot's version")
            yield Finding(f"RKE2 {version} skips a minor after {saved}", where=name, hint=hint)


def _compare_minor_versions(ctx: RestoreContext) -> Iterator[tuple[str, str, int | None]]:
    """Yield each server, the version that it will run, and by how many minors that is newer."""
    saved = parse_kubernetes_version(_get_snapshot_version(ctx))
    for state in ctx.observation.servers:
        version = ctx.attempt.version or state.version
        numbers = parse_kubernetes_version(version)
        yield state.name, version, numbers[1] - saved[1] if numbers and saved else None


def _get_snapshot_version(ctx: RestoreContext) -> str:
    """Return the newest version among the snapshot's nodes, because servers are upgraded first."""
    versions = sorted(ctx.contents.nodes.values(), reverse=True)
    return max(versions, key=lambda text: parse_kubernetes_version(text) or (), default="")


def check_snapshot_fits(ctx: RestoreContext, node: Node) -> Iterator[Finding]:
    """Yield a finding if the snapshot exceeds the server's etcd quota or its free disk space."""
    if ctx.run.settled:
        # The restore's own files now take up the room that they were found to have.
        ctx.facts["servers"] = "measured before they were stopped"
        return
    assert ctx.run.verification.digest is not None
    size = ctx.run.verification.digest.size
    arguments = " ".join(ctx.query(Startup).settings(node).values.get("etcd-arg", ()))
    quotas = re.findall(r"quota-backend-bytes=([1-9][0-9]*)", arguments)
    quota = int(quotas[-1]) if quotas else _DEFAULT_QUOTA_BYTES
    if size >= quota:
        yield Finding(
            f"the snapshot has {size:,} bytes, and etcd's quota is {quota:,}",
            where=node.name,
            hint=Fix(f"add `quota-backend-bytes={2 * size}` to `etcd-arg` on every server"),
        )
    # The present state is saved as a snapshot and then as an archive of that.
    needed = int(size * ctx.limits.free_space_factor) + 2 * _measure_unsaved_database(ctx, node)
    server_directory = f"{ctx.observation.nodes[node.name].paths.data_dir}/server"
    for directory in (server_directory, f"{server_directory}/db"):
        # On a server that was wiped, only a parent of the directory exists.
        script = " || ".join(
            f"df -B1 --output=avail {path} 2>/dev/null" for path in _list_parents(directory)
        )
        free = parse_stdout(_run_as_root(ctx, node, script), parse_available_bytes)
        yield from check_enough_space(free, needed, node.name, directory)


def _list_parents(directory: str) -> list[str]:
    """Return a directory and all that are above it, nearest first."""
    return [directory, *map(str, PurePosixPath(directory).parents)]


def check_present_state_fits(ctx: RestoreContext, servers: Iterable[Node]) -> Iterator[Finding]:
    """Yield a finding unless the workstation has room for a copy of each server's database."""
    directory = ctx.attempt.save_directory
    needed = sum(_measure_unsaved_database(ctx, node) for node in servers)
    hint = Fix("free some disk space, or name another directory with --save-to=DIR")
    # The gate `copy` reports a directory that cannot be used.
    with suppress(OSError):
        free = shutil.disk_usage(directory).free
        for finding in check_enough_space(free, needed, "this workstation", directory):
            yield Finding(finding).copy_with(hint=hint)


def _measure_unsaved_database(ctx: RestoreContext, node: Node) -> int:
    """Return the bytes of the server's database and its log, unless this restore has saved them."""
    state = ctx.observation.nodes[node.name]
    if state.has_open_attempt and "saved" in state.markers:
        return 0
    member = f"{state.paths.data_dir}/server/db/etcd/member"
    script = f"stat -L -c %s {member}/snap/* {member}/wal/* 2>/dev/null || true"
    sizes = re.findall(r"(?m)^[0-9]{1,15}$", _run_as_root(ctx, node, script).text)
    return sum(map(int, sizes))


def check_steps_can_run(ctx: RestoreContext, node: Node) -> Iterator[Finding]:
    """Yield a finding for whatever would make a printed step fail on the node."""
    state = ctx.observation.nodes[node.name]
    findings = ctx.isolate(node.name, _check_node_setup(ctx, state))
    if state.is_server or ctx.request.is_rollback:
        yield from findings
    else:
        # A plain restore needs an agent only after the reset, and can leave it until last.
        for finding in findings:
            ctx.warn(finding.headline)


def _check_directories_writable(ctx: RestoreContext, state: NodeState) -> Iterator[Finding]:
    """Yield a finding for each directory to which the steps could not write."""
    directories = [SYSTEM_PATHS["STATE_DIR"]]
    if state.is_server or ctx.request.is_rollback:
        directories.append(f"{SYSTEM_PATHS['UNIT_DIR']}/{get_rke2_unit_name(state.node)}.d")
    if state.is_server:
        directories += [f"{state.paths.data_dir}/server", f"{state.paths.data_dir}/server/db"]
        if state.name != ctx.attempt.server or state.settings.server_url:
            directories.append(f"{state.settings.config_file}.d")
    paths = sorted({path for directory in directories for path in _list_parents(directory)})
    script = (
        f"for path in {' '.join(paths)}; do if [ -w $path ]; then echo $path yes; "
        "elif [ -e $path ]; then echo $path no; fi; done"
    )
    answers = dict(re.findall(r"(?m)^(\S+) (yes|no)$", _run_as_root(ctx, state.node, script).text))
    for directory in directories:
        nearest = next((path for path in _list_parents(directory) if path in answers), directory)
        if answers.get(nearest) != "yes":
            hint = Fix("make it writable for the time of the restore")
            yield Finding(f"{nearest} is read-only", where=state.name, hint=hint)


def _check_node_setup(ctx: RestoreContext, state: NodeState) -> Iterator[Finding]:
    """Yield the findings about the node's programs, directories, settings and mounts."""
    node = state.node
    yield from _check_directories_writable(ctx, state)
    programs = ["bash", "flock", "timeout", f"{state.paths.prefix}/bin/rke2"]
    if state.is_server:
        programs += ["curl", "systemd-run", "tar"]
    if ctx.request.is_rollback:
        programs.append(f"{state.paths.prefix}/bin/rke2-killall.sh")
        # The installer may have put an old script there since this rollback stopped the node.
        if not ctx.run.settled:
            yield from check_killall_is_safe(node.name, ctx.query(Killall).endangered_mounts(node))
    script = f"for name in {' '.join(programs)}; do command -v $name >/dev/null || echo $name; done"
    reported = _run_as_root(ctx, node, script).text.split()
    if missing := [program for program in programs if program in reported]:
        yield Finding(f"lacks {', '.join(missing)}", where=node.name, hint=Fix("install that"))
    settings = ctx.query(Startup).settings(node)
    for key in ("cluster-reset", "cluster-reset-restore-path"):
        if BOOLEANS.get(get_value(settings.values, key) or "false") is not False:
            hint = Fix(f"remove it from {settings.locate(key)}")
            yield Finding(
                f"`{key}` is set, and would apply to every start", where=node.name, hint=hint
            )
    if node.name == ctx.attempt.server and "log" in settings.values:
        hint = Fix(f"remove it from {settings.locate('log')} for the time of the restore")
        yield Finding("`log` is set, and would hide the reset's result", where=node.name, hint=hint)
    if ctx.attempt.password_hash and not ctx.run.settled:
        yield from check_correctable(ctx.cluster, ctx.attempt, state)
    unit = settings.unit
    if node.name == ctx.attempt.server and (unit.flags or unit.program != unit.binary):
        yield Finding(
            "its unit starts more than `rke2 server`, and the reset would run without the rest",
            where=node.name,
            hint=Fix(f"move the flags of ExecStart to {unit.config_path}, and reload systemd"),
        )
    database = f"{state.paths.data_dir}/server/db/etcd"
    mounts = ctx.query(Mounts).for_node(node).mounts if node.runs_etcd else ()
    if any(f"{mount.target}/".startswith(f"{database}/") for mount in mounts):
        hint = Fix("mount that disk at server/db instead")
        yield Finding(
            f"{database} has a mount point and cannot be moved", where=node.name, hint=hint
        )


def _run_as_root(ctx: RestoreContext, node: Node, script: str) -> CommandResult:
    """Run a script that only reads, and return its result if it succeeds."""
    request = build_root_request(ctx.cluster, node, script)
    return require_success(ctx.client.send([request])[request])


def check_quorum_and_api(ctx: RestoreContext) -> Iterator[str]:
    """Record the members and `/readyz`, and yield the findings of the runbook's P1."""
    ctx.facts["servers"] = list(map(conditions.describe_server, ctx.observation.servers))
    if ctx.observation.find_api_server(ctx.attempt.uid) and not ctx.run.settled:
        advice = "etcd has quorum. If a node is broken, repair or replace it: that loses no data."
        ctx.show("note", [advice])
    has_api = any(state.is_api_ready for state in ctx.observation.servers)
    if not (has_api or ctx.attempt.uid or ctx.run.settled or "loss" in ctx.attempt.accepted):
        # The gate `loss` waits for the snapshot, and would otherwise cost one more call.
        hint = conditions.format_acceptance_hint("loss")
        ctx.show("note", [f"Without an API, the loss cannot be listed either: {hint}."])
    findings = list(conditions.check_quorum(ctx.cluster, ctx.observation))
    yield from findings or check_api_ready(ctx.query(Api).readyz_through_vip(), ctx.cluster)


def check_attempt_is_only_one(ctx: RestoreContext) -> Iterator[Finding]:
    """Give the attempt its id: that of an equal one on the nodes, or else a new one.

    Yield a finding for any other unfinished restore, unless the lead has decided to replace it.
    """
    attempt = ctx.attempt
    states = ctx.observation.nodes.values()
    stored = ctx.run.workspace.load() or Attempt()
    cancelled = _list_cancelled(ctx)
    records = {record.id: record for record in _list_unfinished(ctx)}
    drills = {marker.partition("-")[2] for state in states for marker in state.drill_markers}
    unfinished = {*records, *drills}
    seen = {state.record.id for state in states}
    superseded = {earlier for record in records.values() for earlier in record.replaces}
    remaining = unfinished - superseded - ctx.request.replaced.keys()
    equal = sorted(
        record.id
        for record in records.values()
        if record.id in remaining - cancelled and _is_same_restore(record, attempt)
    )
    if equal:
        attempt.id = equal[0]
        attempt.replaces = records[attempt.id].replaces
        remaining = unfinished - superseded - {attempt.id}
        if earlier := takeover.find_newest_copy(ctx, attempt.id):
            _keep_earlier_findings(attempt, earlier)
        yield from conditions.check_inventory_has_attempt(ctx.cluster, attempt)
        ctx.show("note", [f"The nodes have begun this restore already, as {attempt.id}."])
    else:
        restored = _list_restores_of_snapshot(ctx) - unfinished - superseded
        yield from map(_describe_repetition, sorted(restored - ctx.request.replaced.keys()))
        attempt.replaces = tuple(sorted(unfinished | superseded | restored))
        _inherit_baselines(ctx, records)
        used = {"", *seen, *(entry.record.id for entry in ctx.observation.history)}
        is_unused = not (stored.id in used or stored.is_over or stored.has_reset)
        is_same = _is_same_restore(stored, attempt) and stored.replaces == attempt.replaces
        attempt.id = stored.id if is_unused and is_same else create_attempt_id(ctx.now)
    # A server that is off can come back with a restore that the others have only in their history.
    ended = {entry.record.id for entry in ctx.observation.history if entry.is_over}
    attempt.earlier_ids = tuple(sorted({*seen, *ended, *attempt.replaces} - {"", attempt.id}))
    if attempt.id == stored.id:
        _keep_earlier_findings(attempt, stored)
        attempt.has_reset = stored.has_reset
        attempt.has_ended_roll = stored.has_ended_roll
    for other in sorted(remaining):
        yield _describe_unfinished(other, records.get(other))


def _list_restores_of_snapshot(ctx: RestoreContext) -> set[str]:
    """Return the restores that have reset to this snapshot, and that no later reset replaces."""
    records = [entry.record for entry in ctx.observation.history if entry.has_reset]
    equal = [record for record in records if record.digest == ctx.attempt.digest]
    return {record.id for record in equal} - {
        other for record in equal for other in record.replaces
    }


def _describe_repetition(attempt_id: str) -> Finding:
    """Return the finding about a snapshot that has been restored before."""
    return Finding(
        f"the restore {attempt_id} has restored this snapshot already",
        details=["another reset would lose everything that was written since then"],
        hint=_format_replacement_hint(attempt_id),
    )


def _format_replacement_hint(attempt_id: str) -> Hint:
    """Return the advice on how the lead decides on another reset."""
    return Hint(
        f'only the lead may decide on a second reset: add `--replace="{attempt_id}: REASON"`'
    )


def _inherit_baselines(ctx: RestoreContext, replaced_ids: Iterable[str]) -> None:
    """Remember what abandoning must know about the time before the restores that this replaces."""
    attempt = ctx.attempt
    baselines.record_baselines(attempt, ctx.observation)
    for replaced_id in replaced_ids:
        earlier = Attempt(id=replaced_id)
        earlier.adopt_shared(takeover.find_newest_copy(ctx, replaced_id) or earlier)
        baselines.record_baselines(earlier, ctx.observation)
        if earlier.follows_manual_reset or any(
            baselines.check_no_manual_reset(earlier, ctx.observation)
        ):
            attempt.follows_manual_reset = True
        attempt.had_quorum |= earlier.had_quorum
        hashes = {*attempt.outdated_hashes, *earlier.outdated_hashes} - {attempt.password_hash}
        attempt.outdated_hashes = tuple(sorted(hashes))
        for name, baseline in attempt.baselines.items():
            was_ready = baseline.is_api_ready or earlier.baselines.get(name, baseline).is_api_ready
            attempt.baselines[name] = msgspec.structs.replace(baseline, is_api_ready=was_ready)


def _is_same_restore(other: Attempt | AttemptRecord, attempt: Attempt) -> bool:
    """Return whether both restore the same snapshot, on the same server and version."""
    return (other.server, other.digest, other.version) == (
        attempt.server,
        attempt.digest,
        attempt.version,
    )


def _keep_earlier_findings(attempt: Attempt, stored: Attempt) -> None:
    """Keep what an earlier `before` of this attempt could see only while the API was up."""
    attempt.plans = tuple(sorted({*attempt.plans, *stored.plans}))
    attempt.removed_nodes = attempt.removed_nodes or stored.removed_nodes
    attempt.outdated_hashes = tuple(sorted({*attempt.outdated_hashes, *stored.outdated_hashes}))


def _describe_unfinished(attempt_id: str, record: AttemptRecord | None) -> Finding:
    """Return the finding about another restore, which is a drill if there is no record."""
    decision = _format_replacement_hint(attempt_id)
    if record is None:
        hint = Hint(
            "`rke2-acceptance restore status` shows the ways out of a FREEZE\n"
            "restore again only after a normal start has succeeded or a rollback was decided\n"
            f"{decision}"
        )
        return Finding(f"the restore drill {attempt_id} has not finished", hint=hint)
    return Finding(
        f"the restore {attempt_id} has not finished",
        details=[f"it restores the SHA-256 {record.digest} on {record.server} {record.version}"],
        hint=Hint(
            "to continue it, name its snapshot and its server\n"
            f"until it has restored etcd, `rke2-acceptance restore abandon` takes it back\n"
            f"{decision}"
        ),
    )


def open_attempt(ctx: RestoreContext) -> None:
    """Log the authorization, and store the attempt so that `next` may begin."""
    attempt = ctx.attempt
    ctx.authorize()
    attempt.is_checked = True
    attempt.unchecked = tuple(name for name in attempt.nodes if name not in ctx.observation.nodes)
    attempt.began_by = attempt.began_by or ctx.run.operator
    attempt.snapshot_name = attempt.snapshot_name or Path(attempt.snapshot_file).name
    baselines.record_baselines(attempt, ctx.observation)
    taken_at = ctx.contents.taken_at
    last_write = taken_at.timestamp() if taken_at else 0.0
    sightings.inherit_sightings(attempt, takeover.list_copies(ctx), last_write)
    takeover.remember_sightings(ctx)
    takeover.save_attempt(ctx)
    for finding in sightings.check_no_writes_lost(attempt, ctx.observation):
        ctx.show("note", [f"`next` will stop, because {finding.headline}."])
    ctx.log_progress()
    record_summary(ctx)
    ctx.facts["attempt"] = {"id": attempt.id, "server": attempt.server, "sha256": attempt.digest}
    kind = f"The rollback to {attempt.version}" if attempt.version else "The restore"
    verb = "go on" if ctx.observation.list_marked(attempt.id, "record") else "begin"
    ctx.conclude(f"{kind} on {attempt.server} may {verb}. Its id is {attempt.id}.")
    if not (attempt.version or ctx.run.settled):
        advice = "Stop operators and GitOps first if you can: they keep running, with stale caches."
        ctx.show("note", [advice])
    ctx.show("next", [ctx.run.format_command("next")])
