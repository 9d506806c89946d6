"""Keeps the operators' decisions on the servers, so that any workstation can continue a restore.

A failed write only warns, because a full disk must not keep the cluster down.

A colleague has neither the log nor the stored attempt, and would take a restore without guards for
a finished one. Each server therefore has `shared.json`, and the copy with the highest revision
counts. The suite itself writes that file, because no printed command runs when `after` passes.
"""

from dataclasses import replace

from msgspec import structs

from rke2_acceptance.cluster.queries.findings import Finding
from rke2_acceptance.cluster.queries.results import require_success
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.private_files import build_root_request
from rke2_acceptance.operations.restore import members, restarts, sightings
from rke2_acceptance.operations.restore.attempt import Attempt
from rke2_acceptance.operations.restore.baselines import record_baselines
from rke2_acceptance.operations.restore.scripts import STATE_DIR
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.requests import HostCommand
lazy from rke2_acceptance.operations.restore.context import RestoreContext
lazy from rke2_acceptance.operations.restore.state import AttemptRecord, Observation


def find_newest_copy(ctx: RestoreContext, attempt_id: str) -> Attempt | None:
    """Return the latest revision of an attempt, from this workstation or from the servers."""
    copies = [state.shared for state in ctx.observation.servers if state.record.id == attempt_id]
    stored = ctx.run.workspace.load()
    if stored and stored.id == attempt_id:
        # A server's copy wins a tie between two workstations, unless it is a damaged one.
        copies = [*(copy for copy in copies if copy and copy.revision), stored]
    return max(filter(None, copies), key=lambda copy: copy.revision, default=None)


def list_copies(ctx: RestoreContext) -> list[Attempt]:
    """Return what this workstation and each server have kept of their latest attempt."""
    local = [ctx.run.workspace.load(), ctx.run.workspace.load_sightings()]
    shared = [
        structs.replace(state.shared, id=state.record.id, digest=state.record.digest)
        for state in ctx.observation.servers
        if state.shared
    ]
    return [*filter(None, local), *shared]


def merge_sightings(ctx: RestoreContext, attempt: Attempt, attempt_id: str) -> None:
    """Add the sightings in every copy, since the newest revision can lack another workstation's."""
    sightings.merge_sightings(attempt, (copy for copy in list_copies(ctx) if copy.id == attempt_id))


def list_open_records(ctx: RestoreContext) -> list[AttemptRecord]:
    """Return the restores that hold a node or whose end nobody has confirmed, in that order."""
    states = ctx.observation.nodes.values()
    replaced = {earlier for state in states for earlier in state.record.replaces}
    holding = dict.fromkeys(state.record for state in states if state.is_held)
    unconfirmed = [
        record
        for record in dict.fromkeys(state.record for state in ctx.observation.servers)
        if record.id not in {"", *replaced} and record not in holding
        if (copy := find_newest_copy(ctx, record.id)) and not copy.is_over
    ]
    return sorted([*holding, *unconfirmed], key=lambda record: record.id in replaced)


def find_outcome(attempt_id: str, observation: Observation) -> str:
    """Return how the servers say that a restore has ended, or "" unless it certainly has."""
    if any(state.is_held for state in observation.nodes.values()):
        return ""
    ended = [entry for entry in observation.history if entry.is_over]
    entries = [entry for entry in ended if entry.record.id == attempt_id]
    if any("cancelled" in entry.markers for entry in entries):
        return "abandoned"
    if any(entry.has_reset and "is_over" in entry.markers for entry in entries):
        return "restored"
    return "ended" if entries or any(attempt_id in entry.record.replaces for entry in ended) else ""


def adopt_decisions(ctx: RestoreContext, attempt_id: str) -> None:
    """Take what was decided on any workstation, and put this command's statements on top."""
    attempt = ctx.attempt
    newest = find_newest_copy(ctx, attempt_id)
    if newest is None:
        return
    observed_off = set(attempt.off)
    observed_uid = attempt.uid
    attempt.adopt_shared(newest)
    merge_sightings(ctx, attempt, attempt_id)
    ctx.add_statements()
    is_outdated = attempt.off.keys() != observed_off or attempt.uid != observed_uid
    # Only now may it be known what the servers that answer are.
    if is_outdated or ctx.observation.answering:
        ctx.observe()


def observe_with_decisions(ctx: RestoreContext) -> Observation:
    """Observe the nodes again, and take what a colleague has decided since the last time."""
    ctx.observe()
    newest = find_newest_copy(ctx, ctx.attempt.id)
    if newest and newest.revision > ctx.attempt.revision:
        adopt_decisions(ctx, ctx.attempt.id)
    return ctx.observation


def continue_attempt(ctx: RestoreContext, attempt: Attempt) -> None:
    """Make this the step's attempt, and bring it up to date with the servers."""
    was_over = attempt.is_over
    ctx.run.attempt = attempt
    ctx.add_statements()
    if not attempt.id:
        return
    adopt_decisions(ctx, attempt.id)
    if any(
        attempt.id in entry.record.replaces for entry in ctx.observation.history if entry.is_over
    ):
        attempt.is_over = True
    record_baselines(attempt, ctx.observation)
    if attempt.is_over and not was_over:
        # A colleague has ended it, and this log would otherwise go on blocking drills and rolls.
        ctx.log_progress()
        _save_if_stored(ctx)


def find_open_attempt(ctx: RestoreContext) -> None:
    """Continue the restore that is open on the nodes, whichever workstation has begun it."""
    stored = ctx.run.workspace.load()
    continue_attempt(ctx, stored if stored and not stored.is_over else Attempt())
    records = list_open_records(ctx)
    if records and records[0].id != ctx.attempt.id:
        attempt = records[0].to_attempt()
        attempt.off = ctx.attempt.off
        attempt.destroyed = ctx.attempt.destroyed
        continue_attempt(ctx, attempt)
        # A node that was off when the restore ended may have come back with its guard.
        attempt.is_over = False
    elif not records and ctx.attempt.is_over:
        continue_attempt(ctx, Attempt(off=ctx.attempt.off))


def save_attempt(ctx: RestoreContext) -> None:
    """Store the attempt on the servers that have it, and on this workstation if it has it."""
    attempt = ctx.attempt
    newest = find_newest_copy(ctx, attempt.id) or Attempt()
    attempt.revision = newest.revision
    if attempt.encode_shared() != newest.encode_shared():
        attempt.revision += 1
    _save_if_stored(ctx)
    requests = [
        build_save_request(ctx.cluster, state.node, attempt)
        for state in ctx.observation.list_marked(attempt.id, "record")
        if state.is_server
        and (state.shared or Attempt()).encode_shared() != attempt.encode_shared()
    ]
    for result in ctx.run.client.refresh(requests).values():
        try:
            require_success(result)
        except InconclusiveError as error:
            # A full disk on one server must not keep the cluster down.
            ctx.warn(
                f"a colleague may not see the latest decisions: {Finding(str(error)).headline}"
            )


def remember_observation(ctx: RestoreContext) -> None:
    """Store what the servers show now and may not show later. `status` stores it only here."""
    attempt = ctx.attempt
    has_changed = restarts.record_returned_servers(attempt, ctx.observation)
    if members.is_overwritten(attempt, ctx.observation) and not attempt.is_overwritten:
        attempt.is_overwritten = True
        has_changed = True
    if has_changed:
        # A new round cancels the earlier acceptances of stale caches, but not this command's.
        ctx.add_statements()
        if ctx.request.step == "status":
            # This step writes nothing on the servers, so the next one passes the change on.
            attempt.revision += 1
            _save_if_stored(ctx)
        else:
            save_attempt(ctx)
    remember_sightings(ctx)


def remember_sightings(ctx: RestoreContext) -> None:
    """Store which lost servers are running before the reset, and whether that was accepted."""
    attempt = ctx.attempt
    earlier = attempt.encode_shared()
    # An acceptance cannot cover a sighting that the same command makes later, while it waits.
    is_accepted = sightings.RISK in ctx.request.accepted and not ctx.run.has_checked_sightings
    ctx.run.has_checked_sightings = True
    sightings.record_sightings(attempt, ctx.observation, is_accepted=is_accepted)
    is_local = sightings.list_local_sightings(attempt, ctx.observation)
    if attempt.encode_shared() == earlier and not is_local:
        return
    if attempt.sightings:
        ctx.run.workspace.save_sightings(attempt)
    if ctx.request.step != "status":
        save_attempt(ctx)


def _save_if_stored(ctx: RestoreContext) -> None:
    """Update the workstation's copy. Only `before`, which has verified the snapshot, makes one."""
    if ctx.attempt.snapshot_file:
        ctx.save()


def build_save_request(cluster: Cluster, server: Node, attempt: Attempt) -> HostCommand:
    """Return the request that replaces a server's copy of the attempt, whole or not at all."""
    content = attempt.encode_shared() + b"\n"
    path = f"{STATE_DIR}/{attempt.id}/shared.json"
    script = (
        f'umask 077; new={path}.$$; cat >"$new" && [ "$(wc -c <"$new")" -eq {len(content)} ] && '
        f'sync "$new" && mv -T "$new" {path}'
    )
    return replace(build_root_request(cluster, server, script), stdin=content)
