"""Chooses the one action of a restore that is safe now. This is a pure function.

It assumes nothing about which printed commands were run. The first condition that does not hold
decides, so a command that was skipped, or undone by hand, is printed again.

A restore does no more harm than RKE2's own procedure. Agents whose RKE2 is stopped lose their
endpoints within a minute of the API's return, and their pods a few minutes later. A plain restore
therefore leaves them running, and ends only the control plane's static pods.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass

from rke2_acceptance.cluster.queries.findings import Finding, Hint, Level
from rke2_acceptance.components.nodes.killall import check_killall_is_safe
from rke2_acceptance.operations.restore import (
    baselines,
    conditions,
    members,
    reused_ids,
    rollback,
    settings,
    sightings,
    survivors,
)
from rke2_acceptance.operations.restore.actions import (
    Action,
    Decision,
    Done,
    NodeCommand,
    Stop,
    Wait,
    build_action,
    build_stop,
)
from rke2_acceptance.operations.restore.rejoin import Rejoin, stop_without_restored_database
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.operations.restore.attempt import Attempt
lazy from rke2_acceptance.operations.restore.state import NodeState, Observation


def choose_next(
    cluster: Cluster,
    attempt: Attempt,
    observation: Observation,
    *,
    normal_start: bool = False,
    has_failed: Callable[[NodeCommand], bool] = lambda _command: False,
) -> Decision:
    """Return what to do next.

    Args:
        cluster: The inventory, including the nodes that are declared off.
        attempt: What is being restored, and what has been authorized.
        observation: The present state of the nodes.
        normal_start: Whether the lead has just chosen to start the server after a failed reset.
        has_failed: Returns whether a command failed when it was last run from this workstation.
    """
    for decision in _Restore(
        cluster, attempt, observation, normal_start, has_failed
    ).list_decisions():
        if decision:
            return decision
    return Done()


def estimate_action_count(attempt: Attempt, observation: Observation) -> int:
    """Return how many actions the restore has if nothing needs to be corrected or repeated."""
    peers = len(observation.servers) - 1
    agents = len(observation.nodes) - len(observation.servers)
    # Every restore guards, saves, uploads, stops, resets, starts and finishes.
    count = 7 + bool(peers) + peers
    if attempt.version:
        # It also stages, drains and installs, and it stops and starts the agents.
        return count + 3 + 2 * bool(agents)
    # One agent is restarted, then the others, and at the end the platform's containers.
    count += min(agents, 2) + 1
    # An old server that has returned is stopped, and then those restarts are repeated.
    return count + attempt.restart_round * (min(agents, 2) + 2)


@dataclass(frozen=True)
class _Restore:
    """The rules of a restore. A method yields None for each step that is done or not needed.

    Each step is evaluated only after all earlier ones have yielded None, and relies on that.
    """

    cluster: Cluster
    attempt: Attempt
    observation: Observation
    normal_start: bool
    has_failed: Callable[[NodeCommand], bool]

    @property
    def first(self) -> NodeState:
        """Return the server on which the snapshot is restored."""
        return self.observation.nodes[self.attempt.server]

    def list_marked(self, marker: str) -> list[NodeState]:
        """Return the nodes that have this marker of the attempt."""
        return self.observation.list_marked(self.attempt.id, marker)

    def list_unmarked(self, *markers: str) -> list[NodeState]:
        """Return the nodes that must be stopped for the reset, and have none of these markers."""
        unmarked = self.observation.list_unmarked(self.attempt.id, *markers)
        return [state for state in unmarked if state.is_server or self.attempt.version]

    def list_decisions(self) -> Iterator[Decision | None]:
        """Yield the decision for each step of the restore, in order."""
        yield build_stop(members.check_servers(self.attempt, self.observation))
        yield build_stop(conditions.check_no_other_attempt(self.attempt, self.observation))
        yield build_stop(self._check_attempt_can_continue())
        yield from self._wait_for_running_commands()
        if self.list_marked("reset"):
            if self.attempt.is_over and self.list_unmarked("record"):
                # These nodes were added or rebuilt after the restore, so it must not stop them.
                return
            yield members.build_admission(self.attempt, self.observation)
            yield build_stop(members.check_members_recorded(self.attempt, self.observation))
            yield build_stop(baselines.check_no_manual_reset(self.attempt, self.observation))
            yield self._prepare_returned_servers()
            yield self._guard_nodes()
            yield self._stop_after_failed_reset()
            # These steps are for a node that was declared off and is back, or was started by hand.
            yield from self._stage_version()
            yield from self._stop_nodes()
            yield from self._prepare_running_nodes()
            yield from self._prepare_stopped_nodes()
            rejoin = Rejoin(self.cluster, self.attempt, self.observation, self.has_failed)
            yield from rejoin.list_decisions()
            return
        yield build_stop(baselines.check_no_manual_reset(self.attempt, self.observation))
        yield build_stop(baselines.check_databases_exist(self.attempt, self.observation.servers))
        yield build_stop(survivors.check_quorum_stays_lost(self.attempt, self.observation))
        yield build_stop(sightings.check_no_writes_lost(self.attempt, self.observation))
        yield build_stop(self._check_authorized())
        if "off-majority" not in self.attempt.accepted:
            yield build_stop(
                finding.copy_with(hint=conditions.format_acceptance_hint("off-majority"))
                for finding in conditions.check_off_servers_are_minority(self.cluster, self.attempt)
            )
        yield build_stop(self._check_reused_ids())
        yield build_stop(baselines.check_quorum_not_regained(self.attempt, self.observation))
        yield self._guard_nodes()
        yield from self._stage_version()
        yield self._save_snapshot()
        yield from self._prepare_running_nodes()
        yield build_stop(self._check_quorum_before_stop())
        if self.attempt.version:
            yield from rollback.list_drains(self.attempt, self.observation)
        yield from self._stop_nodes()
        yield build_stop(survivors.check_copy_is_current(self.attempt, self.observation))
        yield self._save_databases()
        yield from self._prepare_stopped_nodes()
        source = "the kept data" if self.attempt.keeps_data else "the snapshot"
        note = f"Once it has restored {source}, there is no way back. `next` waits for it."
        title = f"Reset etcd to {source} on {self.first.name}"
        yield build_action(title, [self.first], "reset", note=note)

    def _check_attempt_can_continue(self) -> Iterator[Finding]:
        """Yield a finding if the attempt was abandoned, or the nodes no longer agree with it."""
        attempt = self.attempt
        replace = Hint(
            f'the lead may begin again: add `--replace="{attempt.id}: REASON"` to `before`'
        )
        has_reset = attempt.has_reset or bool(self.list_marked("started"))
        if self.list_marked("cancelled") or (attempt.is_over and not has_reset):
            yield conditions.describe_abandonment(attempt)
        elif attempt.server not in self.observation.nodes:
            yield Finding(f"{attempt.server}, the server to restore on, is off", hint=replace)
        elif has_reset and not self.list_marked("reset"):
            yield Finding(f"{attempt.server} has lost the record of its reset", hint=replace)
        for state in self.list_unmarked("started"):
            if state.settings.error:
                yield Finding(state.settings.error, level=Level.UNKNOWN)

    def _check_reused_ids(self) -> Iterator[Finding]:
        """Yield the finding of the gate `reused-ids`, since `next` can declare more servers off."""
        if reused_ids.RISK in self.attempt.accepted:
            return
        acceptance = conditions.format_acceptance_hint(reused_ids.RISK)
        for finding in reused_ids.check_cannot_be_overwritten(self.attempt):
            yield finding.copy_with(hint=Hint(f"{finding.hint}\n{acceptance}"))

    def _check_authorized(self) -> Iterator[Finding]:
        """Yield a finding unless the steps up to the reset are checked and authorized."""
        until = self.attempt.authorized_until
        if not self.attempt.is_checked:
            yield Finding("the latest `restore before` did not pass", hint=Hint("run it again"))
        elif until is None or self.observation.now >= until:
            yield Finding(
                f"the authorization by {self.attempt.authorized_by} has expired",
                hint=Hint(
                    "to go on, add `--authorize=NAME`\n"
                    "`rke2-acceptance restore abandon` needs no authorization"
                ),
            )

    def _wait_for_running_commands(self) -> Iterator[Decision]:
        """Yield a wait for each command or reset that is running, or a stop if a reset hangs."""
        limit = self.cluster.limits.cluster_reset
        for state in self.observation.nodes.values():
            if state.running_reset and state.reset_age > limit:
                observed = f"the reset is still running after {state.reset_age} s"
                hint = Hint(
                    f"{conditions.format_reset_hint(state)}\nonly the lead may decide to end it, "
                    f"on {state.name}: sudo systemctl stop 'rke2-reset-*'"
                )
                finding = Finding(observed, where=state.name, hint=hint)
                yield Stop((finding,), has_failed=True)
            elif state.running_reset:
                yield Wait(
                    f"the reset on {state.name} has ended",
                    conditions.format_reset_hint(state),
                    seconds_left=limit - state.reset_age,
                )
            elif state.is_busy:
                yield conditions.wait_for_command(state)

    def _guard_nodes(self) -> Action | None:
        """Return the action for the nodes that could start although it is not their turn."""
        guarded = {state.name for state in self.list_marked("blocked") if state.has_guard}
        # Release 0.4.0 also guarded the agents, and its script starts only those that are guarded.
        needing = {
            state.name: state
            for state in (*self.list_unmarked("started"), *self.list_marked("blocked"))
        }
        return build_action(
            "Record the attempt and install the start guard",
            (state for name, state in needing.items() if name not in guarded),
            "guard",
            note="RKE2 keeps running, but cannot start again until its turn, even after a reboot.",
        )

    def _prepare_returned_servers(self) -> Action | None:
        """Return one action for the servers that were off, since their old etcd must not linger.

        If a part of it fails, the ordinary steps take over.
        """
        commands: list[NodeCommand] = []
        for state in () if self.attempt.version else self.list_unmarked("record"):
            commands.append(NodeCommand(state.name, "guard"))
            commands.append(self._build_plain_stop(state))
            commands.append(NodeCommand(state.name, "set-aside"))
            if not any(settings.check_correctable(self.cluster, self.attempt, state)):
                commands += settings.list_corrections(self.cluster, self.attempt, state)
        title = "Guard and stop the servers that are back, and set their databases aside"
        return Action(title, tuple(commands)) if commands else None

    def _stage_version(self) -> Iterator[Decision | None]:
        """Yield the actions that put a rollback's version on the nodes while they still run."""
        if self.attempt.version:
            yield from rollback.list_staging(self.attempt, self.observation)

    def _save_snapshot(self) -> Action | None:
        """Return the action that saves a snapshot, if one covers all data on the servers."""
        sources = self._select_saving(self.list_marked("saved-snapshot"))
        is_too_late = conditions.has_stopped_server(
            self.attempt.id, self.observation
        ) or self.list_marked("snapshot-failed")
        if not (sources or is_too_late) and self.observation.find_api_server(self.attempt.uid):
            holders = [state for state in self.observation.servers if state.has_database]
            member_lists = {frozenset(state.members) for state in holders if state.members}
            sources = [
                state
                for state in self._select_saving(holders)
                if state.unit_state == "active"
                and len(member_lists) == 1
                and state.voters >= {holder.name for holder in holders}
            ]
        if any(state.name in self.observation.saved for state in sources):
            return None
        title = "Save a snapshot of the present state on this workstation"
        return build_action(title, sources[:1], "save-snapshot")

    def _save_databases(self) -> Action | None:
        """Return the action that copies the stopped databases, unless a snapshot was saved."""
        if self._select_saving(self.list_marked("saved-snapshot")):
            return None
        unsaved = [
            state
            for state in self._select_saving(self.observation.servers)
            if "db/etcd" in state.files or "saved" in state.markers
            if state.name not in self.observation.saved
        ]
        title = "Copy the stopped databases to this workstation"
        return build_action(title, unsaved, "save-database")

    def _select_saving(self, servers: list[NodeState]) -> list[NodeState]:
        """Return those of the servers whose copy nobody has waived."""
        return [state for state in servers if not self.attempt.accepts("unsaved", state.name)]

    def _prepare_running_nodes(self) -> Iterator[Decision | None]:
        """Yield the action that uploads the snapshot and corrects the settings, or a stop."""
        commands = []
        for state in self.list_unmarked("started", "reset"):
            yield build_stop(settings.check_correctable(self.cluster, self.attempt, state))
            commands += settings.list_corrections(self.cluster, self.attempt, state)
        first = self.first
        exists = f"restore-{self.attempt.id}/snapshot" in first.files
        is_uploaded = exists and first.uploaded_digest == self.attempt.digest
        note = "Files in config.yaml.d correct `server` and the token. Your own stay as they are."
        if not (is_uploaded or "reset" in first.markers):
            source = "the kept data" if self.attempt.keeps_data else "the verified snapshot"
            title = f"Copy {source} to {first.name}"
            yield Action(
                title, (NodeCommand(first.name, "upload"), *commands), note if commands else ""
            )
        elif commands:
            yield Action("Correct `server` and the token where needed", tuple(commands), note)

    def _check_quorum_before_stop(self) -> Iterator[Finding]:
        """Yield the findings of P1, which the runbook requires right before the first stop."""
        has_stopped = conditions.has_stopped_server(self.attempt.id, self.observation)
        if not has_stopped and "quorum" not in self.attempt.accepted:
            for finding in conditions.check_quorum(self.cluster, self.observation):
                yield Finding(finding, hint=conditions.format_acceptance_hint("quorum"))

    def _stop_nodes(self) -> Iterator[Decision | None]:
        """Yield the actions that stop the servers, and in a rollback the agents before them."""
        running = [
            state
            for state in self.list_unmarked("started", "reset")
            if "stopped" not in state.markers or not state.is_unit_stopped or state.has_listeners
        ]
        killed = [state for state in running if self._needs_killall(state)]
        yield build_stop(finding for state in killed for finding in self._check_killall(state))
        # Until RKE2 starts again, a server's pods can block, because nothing reads their logs.
        note = "The API goes down. All other pods keep running, on the servers and on the agents."
        if killed:
            note = "rke2-killall.sh ends every pod on the nodes that run it."
        if agents := [state for state in running if not state.is_server]:
            yield Action("Stop the agents", tuple(map(self._build_stop_command, agents)), note)
        elif running:
            victims = "its containers" if killed else "the control plane"
            title = f"Stop RKE2 and {victims} on the servers"
            yield Action(title, tuple(map(self._build_stop_command, running)), note)

    def _needs_killall(self, state: NodeState) -> bool:
        """Return whether the node is stopped with killall. An operator may have ended the rest."""
        is_optional = not (self.attempt.version or state.has_old_script)
        if is_optional and not (state.has_listeners or self.attempt.accepts("killall", state.name)):
            return False
        return state.needs_killall(self.attempt)

    def _build_stop_command(self, state: NodeState) -> NodeCommand:
        """Return the command that stops a node. The `stop` of release 0.4.0 always runs killall."""
        if not self._needs_killall(state):
            return self._build_plain_stop(state)
        arguments = ("with-volumes",) if "volumes" in self.attempt.accepted else ()
        return NodeCommand(state.name, "stop" if state.has_old_script else "stop-all", arguments)

    def _build_plain_stop(self, state: NodeState) -> NodeCommand:
        """Return `stop`. A new server may join before that is run, and must then refuse it."""
        may_join = state.is_server and not state.has_database and self.list_marked("started")
        return NodeCommand(state.name, "stop", ("empty",) if may_join else ())

    def _check_killall(self, state: NodeState) -> Iterator[Finding]:
        """Yield a finding for each reason why the node may not run rke2-killall.sh."""
        yield from check_killall_is_safe(state.name, state.endangered_mounts)
        if "needs-killall" in state.markers and not self.attempt.accepts("killall", state.name):
            yield Finding(
                "its control plane still runs, and its containers could not be identified",
                where=state.name,
                details=["rke2-killall.sh can end them, together with every other pod there"],
                hint=Hint(
                    f"on {state.name}: sudo ss -ltnp\n"
                    "end them yourself, or "
                    + conditions.format_acceptance_hint(f"killall {state.name}")
                ),
            )
        if state.volumes and "volumes" not in self.attempt.accepted:
            yield Finding(
                "rke2-killall.sh would kill pods that have a volume mounted",
                where=state.name,
                details=state.volumes[:3],
                hint=Hint(
                    f"stop those pods first, or {conditions.format_acceptance_hint('volumes')}"
                ),
            )

    def _prepare_stopped_nodes(self) -> Iterator[Decision | None]:
        """Yield the actions that install the old version and set the peers' databases aside."""
        waiting = self.list_unmarked("started", "reset")
        if self.attempt.version:
            yield from rollback.list_installations(self.attempt, waiting)
        peers = [state for state in waiting if state.is_server and state is not self.first]
        yield build_action(
            "Set the other servers' databases aside",
            (state for state in peers if "set-aside" not in state.markers),
            "set-aside",
        )
        yield build_stop(
            Finding(
                "has a database again, although its old one was set aside",
                where=state.name,
                hint=Hint(
                    f"find out who put {state.paths.data_dir}/server/db/etcd there, and rename it"
                ),
            )
            for state in peers
            if "db/etcd" in state.files
        )

    def _stop_after_failed_reset(self) -> Stop | None:
        """Return a stop unless the reset has succeeded, or the lead may and does overrule that."""
        if "started" in self.first.markers:
            return None
        reset = self.observation.reset
        if reset is None:
            return Stop((Finding("the result of the reset is not known", level=Level.UNKNOWN),))
        if reset.failure and not (self.normal_start and reset.is_fully_restored):
            return Stop((reset.failure,), True, reset.is_fully_restored)
        return stop_without_restored_database(self.first)
