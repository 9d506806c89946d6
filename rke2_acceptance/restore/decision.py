"""Chooses the one action of a restore that is safe now. This is a pure function.

It assumes nothing about which printed commands were run. The first condition that does not hold
decides, so a command that was skipped, or undone by hand, is printed again.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from rke2_acceptance.queries.findings import Diagnose, Finding, Fix, Level
from rke2_acceptance.queries.host.units import format_unit_hint, get_rke2_unit_name
from rke2_acceptance.restore import conditions, scripts
from rke2_acceptance.restore.actions import (
    Action,
    Decision,
    Done,
    NodeCommand,
    Stop,
    Wait,
    build_action,
    build_stop,
)

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.restore.attempt import Attempt
    from rke2_acceptance.restore.state import NodeState, Observation


def choose_next(
    cluster: Cluster, attempt: Attempt, observation: Observation, *, normal_start: bool = False
) -> Decision:
    """Return what to do next.

    Args:
        cluster: The inventory, including the nodes that are declared off.
        attempt: What is being restored, and what has been authorized.
        observation: The present state of the nodes.
        normal_start: Whether the lead has just chosen to start the server after a failed reset.
    """
    for decision in _Restore(cluster, attempt, observation, normal_start).list_decisions():
        if decision:
            return decision
    return Done()


@dataclass(frozen=True)
class _Restore:
    """The rules of a restore. A method yields None for each step that is done or not needed.

    Each step is evaluated only after all earlier ones have yielded None, and relies on that.
    """

    cluster: Cluster
    attempt: Attempt
    observation: Observation
    normal_start: bool

    @property
    def first(self) -> NodeState:
        """Return the server on which the snapshot is restored."""
        return self.observation.nodes[self.attempt.server]

    def list_marked(self, marker: str) -> list[NodeState]:
        """Return the nodes that have this marker of the attempt."""
        return self.observation.list_marked(self.attempt.id, marker)

    def list_unmarked(self, *markers: str) -> list[NodeState]:
        """Return the nodes that have none of these markers of the attempt."""
        marked = {state.name for marker in markers for state in self.list_marked(marker)}
        return [state for state in self.observation.nodes.values() if state.name not in marked]

    def list_decisions(self) -> Iterator[Decision | None]:
        """Yield the decision for each step of the restore, in order."""
        yield build_stop(conditions.check_nodes_accounted_for(self.observation))
        yield build_stop(conditions.check_no_other_attempt(self.attempt, self.observation))
        yield build_stop(self._check_attempt_can_continue())
        yield from self._wait_for_running_commands()
        if self.list_marked("reset"):
            yield self._guard_nodes()
            yield self._stop_after_failed_reset()
            # These steps are for a node that was declared off and is back, or was started by hand.
            yield from self._stop_nodes()
            yield from self._correct_settings()
            yield from self._prepare_stopped_nodes()
            yield from self._bring_nodes_back()
            return
        yield build_stop(self._check_authorized())
        yield self._guard_nodes()
        yield self._save_snapshot()
        yield self._upload_snapshot()
        yield from self._correct_settings()
        yield build_stop(self._check_quorum_before_stop())
        yield from self._stop_nodes()
        yield self._save_databases()
        yield from self._prepare_stopped_nodes()
        note = "From here on there is no way back. `restore next` waits for the result."
        title = f"Reset etcd to the snapshot on {self.first.name}"
        yield build_action(title, [self.first], "reset", note=note)

    def _check_attempt_can_continue(self) -> Iterator[Finding]:
        """Yield a finding if the attempt was abandoned, or the nodes no longer agree with it."""
        attempt = self.attempt
        replace = f'the lead may begin again: add `--replace="{attempt.id}: REASON"` to `before`'
        has_reset = attempt.has_reset or bool(self.list_marked("started"))
        if self.list_marked("cancelled") or (attempt.is_over and not has_reset):
            hint = "`rke2-acceptance restore abandon` shows what is left of the way back"
            yield Finding(f"restore {attempt.id} was abandoned", hint=hint)
        elif attempt.server not in self.observation.nodes:
            yield Finding(f"{attempt.server}, the server to restore on, is off", hint=replace)
        elif has_reset and not self.list_marked("reset"):
            yield Finding(f"{attempt.server} has lost the record of its reset", hint=replace)
        for state in self.list_unmarked("started"):
            if state.settings.error:
                yield Finding(state.settings.error, level=Level.UNKNOWN)

    def _check_authorized(self) -> Iterator[Finding]:
        """Yield a finding unless the steps up to the reset are checked and authorized."""
        until = self.attempt.authorized_until
        if not self.attempt.is_checked:
            yield Finding("the latest `restore before` did not pass", hint="run it again")
        elif until is None or self.observation.now >= until:
            yield Finding(
                f"the authorization by {self.attempt.authorized_by} has expired",
                hint="to go on, add `--authorize=NAME`\n"
                "`rke2-acceptance restore abandon` needs no authorization",
            )

    def _wait_for_running_commands(self) -> Iterator[Decision]:
        """Yield a wait for each command or reset that is running, or a stop if a reset hangs."""
        limit = self.cluster.limits.cluster_reset
        for state in self.observation.nodes.values():
            if state.running_reset and state.reset_age > limit:
                observed = f"the reset is still running after {state.reset_age} s"
                hint = "only the lead may decide to stop its unit"
                finding = Finding(observed, where=state.name, hint=hint)
                yield Stop((finding,), has_failed=True)
            elif state.running_reset:
                yield Wait(f"the reset on {state.name} has ended")
            elif state.is_busy:
                yield Wait(f"the command on {state.name} has ended")

    def _guard_nodes(self) -> Action | None:
        """Return the action for the nodes that could start although it is not their turn."""
        guarded = {state.name for state in self.list_marked("blocked") if state.has_guard}
        return build_action(
            "Record the attempt and install the start guard",
            (state for state in self.list_unmarked("started") if state.name not in guarded),
            "guard",
            note="RKE2 keeps running, but cannot start again until its turn, even after a reboot.",
        )

    def _save_snapshot(self) -> Action | None:
        """Return the action that saves a snapshot, if one covers all data on the servers."""
        if "unsaved" in self.attempt.accepted:
            return None
        sources = self.list_marked("saved-snapshot")
        is_too_late = self.list_marked("stopped") or self.list_marked("snapshot-failed")
        if not (sources or is_too_late) and self.observation.find_api_server(self.attempt.uid):
            holders = [state for state in self.observation.servers if state.has_database]
            member_lists = {frozenset(state.members) for state in holders if state.members}
            sources = [
                state
                for state in holders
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
        if "unsaved" in self.attempt.accepted or self.list_marked("saved-snapshot"):
            return None
        unsaved = [
            state
            for state in self.observation.servers
            if "db/etcd" in state.files or "saved" in state.markers
            if state.name not in self.observation.saved
        ]
        note = (
            "If a disk cannot be read, copy the others first. Then, "
            f"{conditions.format_acceptance_hint('unsaved')}, which waives every missing copy."
        )
        title = "Copy the stopped databases to this workstation"
        return build_action(title, unsaved, "save-database", note=note)

    def _upload_snapshot(self) -> Action | None:
        """Return the action that puts the verified, unpacked snapshot on its server."""
        exists = f"restore-{self.attempt.id}/snapshot" in self.first.files
        if exists and self.first.uploaded_digest == self.attempt.digest:
            return None
        title = f"Copy the verified snapshot to {self.first.name}"
        return build_action(title, [self.first], "upload")

    def _correct_settings(self) -> Iterator[Decision | None]:
        """Yield the action that corrects `server` and the token, or a stop if it cannot."""
        commands = []
        for state in self.list_unmarked("started", "reset"):
            if state.is_server and not self._has_right_server(state):
                origin = state.settings.server_origin
                if state.settings.has_server_drop_in and scripts.SERVER_DROP_IN not in origin:
                    observed = f"`server` in {origin} overrides the value that the restore needs"
                    hint = Fix(f"move it to {state.settings.config_file}")
                    yield Stop((Finding(observed, where=state.name, hint=hint),))
                commands.append(NodeCommand(state.name, "set-server"))
            if not self._has_right_token(state):
                if "token-set" in state.markers:
                    observed = "RKE2 would still use a token that does not open the snapshot"
                    hint = Fix(f"remove the `token-file` that overrides {scripts.TOKEN_DROP_IN}")
                    yield Stop((Finding(observed, where=state.name, hint=hint),))
                if not self.attempt.token_file:
                    observed = "needs the snapshot's token, which `before` has read from a pipe"
                    hint = Fix("run `restore before` again with the token in a private file")
                    yield Stop((Finding(observed, where=state.name, hint=hint),))
                commands.append(NodeCommand(state.name, "set-token"))
        if commands:
            note = "This adds files to config.yaml.d, and leaves your own as they are."
            yield Action("Correct `server` and the token where needed", tuple(commands), note)

    def _has_right_server(self, state: NodeState) -> bool:
        """Return whether the server would join the restored one, or is that one and joins none."""
        url = scripts.get_join_url(self.cluster, self.attempt, state.node)
        # The step `start` cannot parse a configuration, so it requires the restore's own file.
        return state.settings.server_url == url and (state.settings.has_server_drop_in or not url)

    def _has_right_token(self, state: NodeState) -> bool:
        """Return whether the token that the node would really use fits the restored cluster."""
        token = state.settings.token
        if state.name == self.attempt.server:
            token = token or state.settings.stored_token
        if token is None:
            return not state.is_server
        is_right = token.password.startswith(self.attempt.password_hash)
        if not (state.is_server or is_right):
            # An agent with a token of its own must not be given that of the servers.
            return not token.password.startswith(self.attempt.outdated_hashes)
        return is_right and token.authority in {"", *self.attempt.authorities}

    def _check_quorum_before_stop(self) -> Iterator[Finding]:
        """Yield the findings of P1, which the runbook requires right before the first stop."""
        has_stopped = any(state.is_server for state in self.list_marked("stopped"))
        if not has_stopped and "quorum" not in self.attempt.accepted:
            for finding in conditions.check_quorum(self.cluster, self.observation):
                yield Finding(finding, hint=conditions.format_acceptance_hint("quorum"))

    def _stop_nodes(self) -> Iterator[Decision | None]:
        """Yield the actions that stop the agents and then the servers."""
        running = [
            state
            for state in self.list_unmarked("started", "reset")
            if "stopped" not in state.markers or not state.is_unit_stopped or state.has_listeners
        ]
        arguments = ["with-volumes"] if "volumes" in self.attempt.accepted else []
        yield build_stop(
            Finding(
                "rke2-killall.sh would kill pods that have a volume mounted",
                where=state.name,
                details=state.volumes[:3],
                hint=f"stop those pods first, or {conditions.format_acceptance_hint('volumes')}",
            )
            for state in running
            if state.volumes and not arguments and (state.is_server or self.attempt.version)
        )
        agents = [state for state in running if not state.is_server]
        note = "This ends their pods too." if self.attempt.version else "Their pods keep running."
        yield build_action("Stop the agents", agents, "stop", *arguments, note=note)
        title = "Stop RKE2 and its containers on the servers"
        yield build_action(title, running, "stop", *arguments)

    def _prepare_stopped_nodes(self) -> Iterator[Decision | None]:
        """Yield the actions that install the old version and set the peers' databases aside."""
        waiting = self.list_unmarked("started", "reset")
        if version := self.attempt.version:
            outdated = [state for state in waiting if state.version != version]
            yield build_action(f"Install RKE2 {version}", outdated, "install")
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
                hint=f"find out who put {state.paths.data_dir}/server/db/etcd there, and rename it",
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
        return self._stop_without_restored_database()

    def _stop_without_restored_database(self) -> Stop | None:
        """Return a stop if the restored server would start as an empty cluster."""
        if self.first.has_database:
            return None
        finding = Finding("the restored database is gone", where=self.first.name)
        return Stop((finding,), has_failed=True)

    def _start_stopped_nodes_again(self) -> Iterator[Decision | None]:
        """Yield the action for started nodes that have stopped, or a stop if one keeps failing."""
        if self.first.is_unit_stopped:
            yield self._stop_without_restored_database()
        started = self.list_marked("started")
        stopped = [state for state in started if state.is_unit_stopped and state.has_open_attempt]
        for state in stopped:
            if state.unit_state == "failed" and "restarted" in state.markers:
                yield _build_join_failure(state, f"RKE2 on {state.name} has failed twice")
        yield build_action("Start RKE2 again where it has stopped", stopped, "start-again")

    def _bring_nodes_back(self) -> Iterator[Decision | None]:
        """Yield the actions after the reset. None of them needs a valid authorization."""
        first = self.first
        if reset := self.observation.reset:
            arguments = ["after-failure"] if reset.failure else []
            title = f"Lift the guard and start {first.name}"
            yield build_action(title, [first], "start", *arguments)
        if findings := tuple(self._check_one_restored_cluster()):
            yield Stop(findings, has_failed=True)
        yield from self._start_stopped_nodes_again()
        started = self.list_marked("started")
        yield from (self._wait_until_joined(state) for state in started if state.is_server)
        waiting = self.list_unmarked("started")
        # If the restored server has only etcd, its data can be checked only through another one.
        peers = sorted(
            (state for state in waiting if state.is_server),
            key=lambda state: not state.node.runs_api_server,
        )
        api_server = self.observation.find_api_server(self.attempt.uid)
        if api_server:
            yield from self._prepare_objects(api_server)
        for peer in peers:
            yield from self._start_peer(peer)
        if api_server is None:
            yield Stop((Finding("every API server is declared off", hint="bring one back"),))
            return
        yield build_action("Start the agents", waiting, "start")
        yield from (self._wait_until_joined(state) for state in started)
        yield self._delete_absent_nodes(api_server)
        if "new-snapshot" not in first.markers:
            yield build_action("Take a snapshot of the restored cluster", [first], "new-snapshot")
        title = "Remove the guards and put `server` back"
        yield build_action(title, self.list_unmarked("closed"), "finish")

    def _check_one_restored_cluster(self) -> Iterator[Finding]:
        """Yield a finding for each started node that runs anything but the restored cluster."""
        started = self.list_marked("started")
        names = {state.name for state in started} | self.attempt.off.keys()
        restored_ids = {member.id for member in self.first.members}
        for state in started:
            member_ids = {member.id for member in state.members}
            if state.uid not in {"", self.attempt.uid}:
                observed = "serves an empty or another cluster, not the snapshot's"
                details = [f"kube-system has the UID {state.uid}, expected {self.attempt.uid}"]
                yield Finding(observed, where=state.name, details=details)
            elif member_ids and restored_ids and member_ids.isdisjoint(restored_ids):
                yield Finding("is a member of a second etcd cluster", where=state.name)
            elif any(member.name and member.node not in names for member in state.members):
                observed = "etcd has members that this restore has not started"
                yield Finding(
                    observed, where=state.name, details=[conditions.format_members(state)]
                )
            elif self.attempt.version not in {"", state.version}:
                observed = f"RKE2 {state.version} was installed during the rollback"
                yield Finding(
                    observed, where=state.name, expected=f"expected {self.attempt.version}"
                )

    def _wait_until_joined(self, state: NodeState) -> Wait | Stop | None:
        """Return a wait while a started node is joining, and a stop once that takes too long."""
        node = state.node
        if node.runs_etcd and state.name not in self.first.voters & state.voters:
            condition = f"{state.name} is a voting member of the restored etcd"
        elif node.runs_api_server and not (state.is_api_ready and state.uid == self.attempt.uid):
            condition = f"the API on {state.name} is ready and serves the snapshot's cluster"
        elif state.unit_state != "active" and self.observation.find_api_server(self.attempt.uid):
            condition = f"RKE2 on {state.name} has started"
        else:
            return None
        # A server that joins or reboots takes the quorum from the earlier ones for a while.
        age = min(other.start_age for other in self.list_marked("started"))
        if age <= self.cluster.limits.peer_rejoin:
            return Wait(condition)
        return _build_join_failure(state, f"timed out after {age} s waiting until {condition}")

    def _prepare_objects(self, server: NodeState) -> Iterator[Decision]:
        """Yield the changes to the restored API that must come before more nodes join."""
        objects = self.observation.objects
        if objects is None:
            yield Wait(f"the API on {server.name} lists its nodes")
            return
        if objects.unheld_plans and server.has_open_attempt:
            yield Action(
                "Hold the Plans that would upgrade the nodes again. Do it at once",
                tuple(
                    NodeCommand(server.name, "hold-plan", (name,)) for name in objects.unheld_plans
                ),
                "This labels the nodes, so it also holds a Plan that Git puts back.",
            )
        names = [
            name for name in objects.rejected_nodes if not self.list_marked(f"readmitted-{name}")
        ]
        if names:
            yield Action(
                "Delete the old passwords of the nodes that were rebuilt since the snapshot",
                tuple(NodeCommand(server.name, "readmit", (name,)) for name in names),
            )

    def _start_peer(self, peer: NodeState) -> Iterator[Action | None]:
        """Yield the actions that let one more server join."""
        differing = [
            path
            for path, digest in sorted(self.attempt.bootstrap_digests.items())
            if peer.bootstrap_digests.get(path, digest) != digest
        ]
        if differing:
            title = f"Set aside the CAs and keys on {peer.name} that differ from the snapshot's"
            note = 'RKE2 would exit with "newer than datastore". It fetches the restored ones.'
            yield build_action(title, [peer], "set-aside-files", *differing, note=note)
        yield build_action(f"Lift the guard and start {peer.name}", [peer], "start")

    def _delete_absent_nodes(self, server: NodeState) -> Action | None:
        """Return the action that deletes the Nodes whose machines are gone."""
        objects = self.observation.objects
        commands = tuple(
            NodeCommand(server.name, "delete-node", (name,))
            for name in (objects.absent_nodes if objects else ())
            if not self.list_marked(f"deleted-{name}")
        )
        note = "If one of these machines still exists, add it to the inventory instead."
        return Action("Delete the Nodes that are gone", commands, note) if commands else None


def _build_join_failure(state: NodeState, observed: str) -> Stop:
    """Return the stop for a started node that has not joined. Only an agent can be left behind."""
    hint = format_unit_hint(state.name, get_rke2_unit_name(state.node))
    if not state.is_server:
        hint += f'\nto go on without it, add `--off="{state.name}: REASON" --authorize=NAME`'
    return Stop((Finding(observed, hint=Diagnose(hint)),), has_failed=state.is_server)
