"""Keeps the events of a cluster's roll beside the lock, where every operator finds them.

Each event is a numbered file. A writer creates the next number as a hard link, which fails if that
number exists. So only one of two writers that read the same state succeeds, and a writer that dies
leaves neither a lock nor a partial event behind.
"""

import hashlib
import json
import secrets
import shlex
from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import replace
from datetime import datetime
from typing import Any, Final

from rke2_acceptance.cluster.queries.findings import (
    Finding,
    Fix,
    Hint,
    format_findings,
    split_into_findings,
)
from rke2_acceptance.cluster.queries.host.state_directory import get_state_directory
from rke2_acceptance.cluster.queries.query import or_unknown, run_query
from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.cluster.queries.results import (
    Unknown,
    excerpt,
    require_executed,
    require_success,
)
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import sanitize
from rke2_acceptance.common.workstation.installation import COMMAND_NAME
from rke2_acceptance.procedures.rolls.event_files import (
    HostEvents,
    encode_event,
    format_file_name,
    format_marker_name,
    format_read_script,
    parse_host_events,
)
from rke2_acceptance.procedures.rolls.events import EventType, NewerRollError, RollEvent, RollKind
from rke2_acceptance.procedures.rolls.rules import (
    format_before_arguments,
    format_skip_option,
    list_nodes_in_transition,
)
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.query import Query
lazy from rke2_acceptance.cluster.queries.requests import Client, Result
lazy from rke2_acceptance.procedures.rolls.rules import FormatCommand
lazy from rke2_acceptance.procedures.rolls.state import Roll

_MAX_DETAIL_LENGTH: Final = 200
_NO_BASELINE: Final = 66


class RollConflictError(Exception):
    """Another run changed the roll after this one had read it, so this change was not made."""


class DamagedRollError(InconclusiveError):
    """The files of a roll are damaged. Waiting does not repair them."""

    def __init__(self, finding: Finding) -> None:
        super().__init__(finding)
        self.host = finding.where


def create_roll_id(now: datetime) -> str:
    """Return a new id, which shows the date and is a valid value for a label."""
    return f"{now:%Y%m%d-%H%M}-{secrets.token_hex(3)}"


class RollStore:
    """Reads and writes the latest roll of one cluster.

    A roll stays on the host on which it was opened. Without a bastion every server is searched,
    because a colleague may log in through another one.

    Args:
        replaced_node: The node that a new roll is to replace. It may be unreachable, and it is not
            chosen to keep the roll.
        format_command: Formats the commands in the advice about a damaged state.
        skipped: The nodes that a new roll is to skip, to which the same applies.
    """

    def __init__(
        self,
        cluster: Cluster,
        client: Client,
        replaced_node: str | None = None,
        format_command: FormatCommand = f"{COMMAND_NAME} upgrade {{}}".format,
        skipped: Collection[str] = (),
    ) -> None:
        self.cluster = cluster
        self.client = client
        self._absent_hosts = {replaced_node, *skipped}
        self._format_command = format_command
        self.directory = f"{get_state_directory(cluster)}/roll"
        self._by_host: dict[str, HostEvents] = {}
        self._current: HostEvents | None = None

    @property
    def host(self) -> str:
        """Return the host that keeps the open roll, or else the one that would keep a new one."""
        if self._current and self._current.roll and self._current.roll.is_open:
            return self._current.host
        hosts = self._list_candidate_hosts()
        return next((host for host in hosts if host not in self._absent_hosts), hosts[0])

    def read(self) -> Roll | None:
        """Return the open roll, or else the latest closed one, or None. This bypasses the cache.

        Raises:
            DamagedRollError: The files of the roll are damaged.
            InconclusiveError: A host that may keep the roll is unreachable.
        """
        return run_query(self.client, self.read_query(), refresh=True)

    def read_query(self) -> Query[Roll | None]:
        """Return `read` as a subquery, which may take its result from a batch."""
        if self._current and self._current.roll and self._current.roll.is_open:
            self._current = self._require_intact((yield self._read_host(self._current.host)))
            if self._current and self._current.roll and self._current.roll.is_open:
                return self._current.roll
        results = yield {
            host: or_unknown(self._read_host(host)) for host in self._list_candidate_hosts()
        }
        self._by_host = {
            host: result
            for host, result in results.items()
            if isinstance(result, HostEvents) and not result.damage
        }
        rolls = [
            (stored.roll, stored)
            for stored in self._by_host.values()
            if stored.roll and not self._is_superseded(stored.roll, stored.host)
        ]
        roll, self._current = max(
            rolls,
            key=lambda pair: (pair[0].is_open, pair[0].events[0].occurred_at),
            default=(None, None),
        )
        if roll and roll.is_open:
            return roll
        for result in results.values():
            if isinstance(result, HostEvents):
                self._require_intact(result)
        absent = {*self._absent_hosts, *(roll.skipped if roll else ())} if self._by_host else set()
        errors = [
            self._explain_unreachable(host, result)
            for host, result in results.items()
            if isinstance(result, Unknown) and host not in absent
        ]
        if errors:
            raise InconclusiveError(format_findings(errors, "cannot tell whether a roll is open"))
        return roll

    def append(self, event: RollEvent) -> Roll:
        """Add an event to the roll that was last read, and return the roll's new state.

        After an `InconclusiveError` it is safe to call this again with the same event.

        Raises:
            RollConflictError: Another run has added an event since the last read.
            InconclusiveError: It is not known whether the event was stored.
        """
        assert self._current is not None
        return self._write_event(self._current, event)

    def open_roll(self, event: RollEvent, baseline: Mapping[str, Any]) -> Roll:
        """Store the baseline and the event that opens a roll, after a `read` that found none open.

        The baseline's digest is added to the event.

        Raises:
            RollConflictError: Another run has opened a roll since that read.
            InconclusiveError: It is not known whether the roll was opened.
        """
        if self._current and self._current.roll and self._current.roll.is_open:
            raise RollConflictError(describe_conflict(self._current.roll))
        previous = self._by_host[self.host]
        content = json.dumps(baseline, sort_keys=True, separators=(",", ":")).encode()
        digest = hashlib.sha256(content).hexdigest()
        path = self._get_baseline_path(digest)
        self._send(self._build_write(previous.host, content, f'mv "$new" {path}'))
        event = replace(event, data={**event.data, "baseline_sha256": digest})
        roll = self._write_event(previous, event)
        self._yield_to_other_roll(previous.host, event)
        self._remove_previous_roll(previous, digest)
        return roll

    def read_baseline(self, roll: Roll) -> dict[str, Any]:
        """Return the baseline of the roll that was last read.

        Raises:
            InconclusiveError: It cannot be read, or it was changed.
        """
        return run_query(self.client, self.read_baseline_query(roll))

    def read_baseline_query(self, roll: Roll) -> Query[dict[str, Any]]:
        """Return `read_baseline` as a subquery."""
        host = self._current.host if self._current else self.host
        path = self._get_baseline_path(roll.baseline_sha256)
        script = f"test -r {path} || exit {_NO_BASELINE}; cat {path}"
        result = yield self._build_command(host, script)
        if require_executed(result).rc == _NO_BASELINE:
            raise self._build_damage_error(host, "its baseline is missing or unreadable", roll)
        output = require_success(result)
        if not output.cut and hashlib.sha256(output.stdout).hexdigest() != roll.baseline_sha256:
            raise self._build_damage_error(host, "its baseline was changed", roll)
        baseline: dict[str, Any] = json.loads(output.text)
        return baseline

    def set_aside(self, host: str) -> str:
        """Rename the directory of a damaged roll, and return its new path."""
        path = f"{self.directory}.damaged-{secrets.token_hex(4)}"
        self._send(self._build_command(host, f"mv {self.directory} {path}"))
        return path

    def list_planned_writes(self, *, opens: bool) -> dict[str, HostCommand]:
        """Return the commands that would store an event or open a roll, by what they change."""
        move = f'mv "$new" {self.directory}/<digest>.baseline'
        event = self._format_write(
            "<random>",
            "<size>",
            self._format_link("<number>.json", "<number>.stored", "<previous>.stored"),
        )
        scripts = {
            "store the baseline": self._format_write("<random>", "<size>", move) if opens else "",
            "store the event": event,
            "remove the last roll's files": f"cd {self.directory} && rm -f <files>"
            if opens
            else "",
        }
        return {
            title: self._build_command(self.host, script)
            for title, script in scripts.items()
            if script
        }

    def _is_superseded(self, roll: Roll, host: str) -> bool:
        """Return whether a later roll was opened without this one's host, which was down then."""
        opened_at = roll.events[0].occurred_at
        return any(
            other.roll
            and host in other.roll.skipped
            and other.roll.events[0].occurred_at > opened_at
            for other in self._by_host.values()
        )

    def _explain_unreachable(self, host: str, result: Unknown) -> str:
        """Return why a host could not be read, and how to go on if it is a dead server."""
        if not self._by_host:
            return result.reason
        finding = split_into_findings(result.reason)[0]
        advice = f"if {host} is dead, open a new roll: add {format_skip_option(host)} to `before`"
        return finding.copy_with(hint=Hint(f"{finding.hint}\n{advice}".strip()))

    def _list_candidate_hosts(self) -> list[str]:
        """Return the hosts that can keep a roll, starting with the admin host."""
        servers = () if self.cluster.bastion else self.cluster.control_planes
        return list(dict.fromkeys([self.cluster.admin_host, *(node.name for node in servers)]))

    def _get_baseline_path(self, digest: str) -> str:
        """Return the path of the baseline with this digest, as a word for the shell."""
        return f"{self.directory}/{shlex.quote(f'{digest}.baseline')}"

    def _read_host(self, host: str) -> Query[HostEvents]:
        """Query the events that one host keeps."""
        script = format_read_script(self.directory)
        return self._parse_events(host, (yield self._build_command(host, script)))

    def _parse_events(self, host: str, result: Result) -> HostEvents:
        """Return the events in a command's output, or raise `InconclusiveError`."""
        try:
            return parse_host_events(host, result)
        except NewerRollError as error:
            finding = Finding(
                "the latest roll was stored by a newer release of this suite",
                where=host,
                details=[f"this release does not know: {excerpt(str(error))}"],
                hint=Hint(
                    "install the release that your colleagues use, and run the command again"
                ),
            )
            raise InconclusiveError(finding) from None

    def _require_intact(self, stored: HostEvents) -> HostEvents:
        """Return the events, or raise `DamagedRollError`."""
        if stored.damage:
            raise self._build_damage_error(stored.host, stored.damage, stored.roll)
        return stored

    def _write_event(self, previous: HostEvents, event: RollEvent) -> Roll:
        """Store the event after the ones that were read, and verify that by reading it back."""
        number = max(previous.numbers, default=0) + 1
        content = encode_event(number, event, previous.clock)
        link = self._format_link(
            format_file_name(number), format_marker_name(number), format_marker_name(number - 1)
        )
        result = self._send(self._build_write(previous.host, content, link))
        stored = self._require_intact(self._parse_events(previous.host, result))
        expected = RollEvent.from_json(json.loads(content)["event"])
        roll = stored.roll
        if roll is None or stored.events.get(number) != expected or expected not in roll.events:
            # The caller decided on an outdated state, so it must read again before it writes.
            raise RollConflictError(describe_conflict(roll))
        self._current = self._by_host[stored.host] = stored
        return roll

    def _format_link(self, file_name: str, marker: str, previous_marker: str) -> str:
        """Return the script that publishes `$new` as an event and prints all events.

        Without the marker, nobody would notice if the newest event were deleted.
        """
        path = f"{self.directory}/{file_name}"
        return (
            f'{{ ln "$new" {path} || test -e {path}; }} && rm -f "$new" && '
            f"touch {self.directory}/{marker} && rm -f {self.directory}/{previous_marker} && "
            f"sync {self.directory} && {format_read_script(self.directory)}"
        )

    def _yield_to_other_roll(self, host: str, opened: RollEvent) -> None:
        """Abandon the new roll if another one was opened on another server at the same time."""
        ignored = {host, *self._absent_hosts}
        others = [other for other in self._list_candidate_hosts() if other not in ignored]
        if RollKind(opened.data["kind"]) is RollKind.REPLACE:
            others = [other for other in others if other not in opened.data["order"]]

        def read_others() -> Query[list[HostEvents]]:
            results: list[HostEvents] = yield [self._read_host(other) for other in others]
            return results

        for stored in run_query(self.client, read_others(), refresh=True) if others else ():
            if (
                stored.roll
                and stored.roll.is_open
                and not self._is_superseded(stored.roll, stored.host)
            ):
                reason = {"reason": "another roll was opened at the same time"}
                self.append(replace(opened, type=EventType.ABANDONED, data=reason))
                raise RollConflictError(describe_conflict(stored.roll))

    def _remove_previous_roll(self, previous: HostEvents, baseline_digest: str) -> None:
        """Delete the files of the closed roll, so that reading never gets slower."""
        if previous.roll is None:
            return
        paths = list(map(format_file_name, previous.numbers))
        if previous.roll.baseline_sha256 != baseline_digest:
            paths.append(self._get_baseline_path(previous.roll.baseline_sha256))
        with suppress(InconclusiveError):
            script = f"cd {self.directory} && rm -f {' '.join(paths)}"
            self._send(self._build_command(previous.host, script))

    def _build_write(self, host: str, content: bytes, publish: str) -> HostCommand:
        """Return a command that writes a temporary file `$new` and then runs `publish`.

        The size is checked because a lost connection looks like the end of the input.
        """
        script = self._format_write(secrets.token_hex(8), str(len(content)), publish)
        return replace(self._build_command(host, script), stdin=content)

    def _format_write(self, name: str, size: str, publish: str) -> str:
        """Return the script of `_build_write`."""
        return (
            f"umask 077; new={self.directory}/{name}.new; "
            f'mkdir -p {self.directory} && cat > "$new" && '
            f'test "$(wc -c < "$new")" -eq {size} && sync "$new" && {publish}'
        )

    def _build_command(self, host: str, script: str) -> HostCommand:
        """Return a request that runs the script in a POSIX shell, as root on a node."""
        sudo = "" if self.cluster.bastion else "sudo -n "
        return HostCommand(host, f"{sudo}sh -c {shlex.quote(script)}", self.cluster.limits.command)

    def _send(self, request: HostCommand) -> Result:
        """Send a command, and raise `InconclusiveError` unless it exits 0."""
        return require_success(self.client.refresh([request])[request])

    def _build_damage_error(self, host: str, detail: str, roll: Roll | None) -> DamagedRollError:
        """Return the error for damaged files, with what the intact events say about the roll."""
        details = [detail]
        steps = [
            "make sure that no node is being changed",
            "close the roll: " + self._format_command("abandon --reason='its state was damaged'"),
        ]
        if roll and roll.is_open:
            names = sanitize(", ".join(list_nodes_in_transition(roll)), _MAX_DETAIL_LENGTH)
            details.append(f"{names} may be down" if names else "a node may have been reserved")
            before = format_before_arguments(roll) + (" --drain" if roll.drains else "")
            steps.append(f"open a new one: {self._format_command(before)}")
        observed = f"the state of the roll in {self.directory} is damaged"
        hint = Fix("\n".join(steps))
        return DamagedRollError(Finding(observed, where=host, details=details, hint=hint))


def describe_conflict(roll: Roll | None) -> Finding:
    """Return a finding that says what another run did first."""
    if roll is None:
        return Finding("the state of the roll was removed while this command ran")
    event = roll.events[-1]
    change = f"{event.type} {event.node or roll.id}"
    return Finding(
        "another run changed the roll while this one was checking",
        details=[sanitize(f"{change}, by {event.operator}", _MAX_DETAIL_LENGTH)],
    )
