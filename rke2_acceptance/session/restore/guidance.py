"""Explains why a step of a restore cannot begin yet, and prints every command that it lacks.

During an outage each further call costs minutes, so one message covers all that is missing.
"""

import os
import re
import shlex
import textwrap
from pathlib import Path
from typing import Final

import pytest

from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.findings import split_into_findings
from rke2_acceptance.common.messages.text import quote_argument
from rke2_acceptance.common.workstation.installation import COMMAND_NAME
from rke2_acceptance.components.etcd.majority import count_quorum
from rke2_acceptance.components.etcd.snapshot_files import SnapshotFiles
from rke2_acceptance.components.nodes.path_lookup import PathLookupClient
from rke2_acceptance.components.nodes.restore_guard import parse_drill_marks
from rke2_acceptance.operations.restore.attempt import Attempt
from rke2_acceptance.operations.restore.observation import RestoreObserver
from rke2_acceptance.operations.restore.sources import (
    SnapshotFinder,
    SnapshotSource,
    list_numbered_paths,
)
from rke2_acceptance.operations.restore.survivors import list_servers_with_quorum, list_survivors
from rke2_acceptance.session.output.live import LiveLine
from rke2_acceptance.session.output.sanitize import sanitize_output_line
from rke2_acceptance.session.restore import target
from rke2_acceptance.session.restore.request import read_options
from rke2_acceptance.session.shared_client import get_shared_client
from rke2_acceptance.session.state import CLUSTER, ERROR_HAS_COMMAND
lazy from rke2_acceptance.cluster.transport.remote_client import RemoteClient
lazy from rke2_acceptance.operations.restore.context import RestoreRequest
lazy from rke2_acceptance.operations.restore.state import AttemptRecord, NodeState
lazy from rke2_acceptance.session.restore.target import StoredDraft

_WIDTH: Final = 100
_PLACEHOLDERS: Final = {
    "SNAPSHOT": "the snapshot's name or path",
    "NODE": "the server",
    "PATH": "the token's file",
    "REASON": "your own reason",
    "NAME": "the person who authorizes the API's downtime",
}


def require_ready_to_begin(
    config: pytest.Config, request: RestoreRequest, stored: StoredDraft | None
) -> None:
    """Raise `UsageError` if an option is missing, or if the operator must confirm a draft."""
    has_snapshot = request.snapshot or request.is_rollback
    has_source = request.keeps_data or (has_snapshot and request.server)
    is_complete = request.step != "before" or (has_source and request.token_file)
    if is_complete and not (stored and _needs_confirmation(request, stored)):
        return
    live = LiveLine()
    try:
        message = _Guidance(config, request, get_shared_client(config, live)).format(stored)
    finally:
        live.clear()
    config.stash[ERROR_HAS_COMMAND] = True
    raise pytest.UsageError(message)


def _needs_confirmation(request: RestoreRequest, stored: StoredDraft) -> bool:
    """Return whether the step may use the nodes only once the operator names their inventory."""
    draft = stored.draft
    if request.step != "before":
        return request.step != "status" and bool(draft.wiped)
    # Only a cluster that the API has listed, now or in an earlier run, has a stored inventory.
    is_from_etcd = not draft.cluster.sha256
    return is_from_etcd or bool(draft.wiped or draft.unidentified)


def _find_open_restore(servers: list[NodeState]) -> AttemptRecord | None:
    """Return the restore that a colleague can take over, which is possible until `after` passes."""
    ended = {earlier for state in servers for earlier in state.record.replaces}
    for state in servers:
        if "cancelled" in state.markers or (state.shared and state.shared.is_over):
            ended.add(state.record.id)
    records = (state.record for state in servers if state.has_open_attempt or state.shared)
    return next((record for record in records if record.id not in ended), None)


class _Guidance:
    """Collects the explanations, the commands that fetch files, and the step's own options."""

    def __init__(
        self, config: pytest.Config, request: RestoreRequest, client: RemoteClient
    ) -> None:
        self._config = config
        self._request = request
        self._client = client
        self._cluster = config.stash[CLUSTER]
        self._lookup_client = PathLookupClient(self._cluster, client)
        self._observation = RestoreObserver(self._cluster, self._lookup_client).observe(Attempt())
        self._options = read_options(config, request.step)
        self._lines = [f"restore {request.step} cannot begin yet. Nothing was changed."]
        self._commands: list[str] = []
        self._open = _find_open_restore(self._observation.servers)
        self._has_quorum = bool(list_servers_with_quorum(self._observation))
        self._survivors = [state.name for state in list_survivors(self._observation)]
        self._keeps_data = self._should_keep_data()

    def _should_keep_data(self) -> bool:
        """Return whether the last command has `--keep-data`, which comes before any snapshot."""
        request = self._request
        if request.keeps_data or request.snapshot or request.is_rollback:
            return request.keeps_data
        if self._open and not request.replaced:
            states = self._observation.list_marked(self._open.id, "record")
            return any(state.shared.keeps_data for state in states if state.shared)
        return bool(self._survivors) and not self._has_quorum

    def format(self, stored: StoredDraft | None) -> str:
        """Return the whole message."""
        target_options = target.list_target_options(self._config, None)
        if stored:
            target_options = self._explain_draft(stored)
        if self._request.step == "before" and self._is_sealed_by_drill():
            self._explain(
                "The restore drill is still running, or has left the servers FROZEN. Start and "
                "stop nothing by hand. This command shows the lead's options:",
                shlex.join([COMMAND_NAME, "restore", "status", *target_options]),
            )
            return "\n".join(map(sanitize_output_line, self._lines))
        if self._request.step == "before":
            if not self._open or self._request.replaced:
                self._advise_on_lost_quorum()
            self._complete_server()
            self._complete_snapshot()
            self._complete_token()
            if not self._open or self._request.replaced:
                self._complete_statements()
        words = [COMMAND_NAME, "restore", self._request.step, *map(shlex.quote, target_options)]
        words += self._format_options()
        replacements = [
            f"{name} with {meaning}"
            for name, meaning in _PLACEHOLDERS.items()
            if any(word.endswith((f"={name}", f': {name}"')) for word in words)
        ]
        if replacements:
            self._explain(f"In the last command, replace {'; '.join(replacements)}.")
        self._explain("Run on this workstation:", *self._commands, " ".join(words))
        return "\n".join(map(sanitize_output_line, self._lines))

    def _is_sealed_by_drill(self) -> bool:
        """Return whether a server has the seal of a drill that the lead has not replaced."""
        if self._open or self._request.replaced:
            return False
        names = (name for state in self._observation.servers for name in state.drill_markers)
        return any(mark.blocks_start for mark in parse_drill_marks("\n".join(names)))

    def _explain(self, paragraph: str, *rows: str) -> None:
        """Add a paragraph, and indented rows that are not wrapped."""
        wrapped = textwrap.wrap(paragraph, _WIDTH, break_long_words=False, break_on_hyphens=False)
        self._lines += ["", *wrapped, *(f"  {row}" for row in rows)]

    def _explain_draft(self, stored: StoredDraft) -> list[str]:
        """List the nodes, and return the options with which the next command names them."""
        draft = stored.draft
        reason = "The API is down, so an" if self._cluster.api_was_down else "An"
        self._explain(f"{reason} inventory was drafted:", str(stored.path))
        self._lines += draft.describe(stored.path)
        # Such nodes can still be verified, which only discovery does for a wiped server.
        options = target.list_target_options(self._config, None)
        if host_keys := self._client.bastion.describe_unknown_host_keys():
            self._explain(*host_keys)
        if unconfirmed := draft.list_failing(FindingCode.SUDO_UNCONFIRMED):
            self._explain("The last command sends your sudo password to the nodes that it names.")
            options.append(f"--sudo-password-hosts={','.join(unconfirmed)}")
        if host_keys or unconfirmed:
            return options
        self._explain(
            "Make sure that these are your nodes, and add any that is missing. By using the "
            "inventory, you allow sudo on them."
        )
        return target.list_target_options(self._config, stored.path)

    def _advise_on_lost_quorum(self) -> None:
        """Name the ways out of a lost quorum, beginning with the one that loses least."""
        if self._has_quorum or not self._observation.servers:
            return
        self._explain(
            "etcd has no quorum. First try to bring a majority of its members back, which loses "
            "nothing and needs no restore."
        )
        if not self._survivors or self._request.is_rollback:
            return
        survivors = ", ".join(self._survivors)
        if self._keeps_data:
            self._explain(
                f"If they are lost for good, keep the data that has survived on {survivors}. The "
                "last command does that with --keep-data, which verifies the newest database and "
                "restores it. Only writes that this database lacks are lost."
            )
        else:
            self._explain(
                f"If they are lost for good, the data on {survivors} may be newer than the "
                "snapshot. To keep it, replace --snapshot with --keep-data in the last command."
            )

    def _complete_server(self) -> None:
        """Name the server of an open restore, or else the default one, or ask for one."""
        if self._open and not self._request.replaced:
            self._explain(
                f"The restore {self._open.id} is open, and the last command takes it over."
            )
            self._options["--server"] = self._open.server
            if self._open.version:
                self._options.setdefault("--rollback", True)
                self._options.setdefault("--to", self._open.version)
        elif self._keeps_data:
            # Unless the operator has named a server, the newest database decides.
            return
        elif self._request.server:
            self._options["--server"] = self._request.server
        else:
            names = [node.name for node in self._cluster.etcd_nodes]
            answering = [name for name in names if name in self._observation.nodes]
            choices = ", ".join(answering or names)
            self._explain(f"--server must name the server to restore on: {choices}")
            self._options["--server"] = answering[0] if len(answering) == 1 else "NODE"

    def _complete_snapshot(self) -> None:
        """Fetch the named snapshot if only a host has it, or else list the snapshots."""
        name = self._request.snapshot
        finder = SnapshotFinder(
            SnapshotFiles(self._cluster, self._lookup_client),
            self._observation.servers,
            target.get_download_directory(self._config),
        )
        if self._keeps_data:
            self._options["--keep-data"] = True
            if not (self._request.keeps_data or self._open):
                heading, *rows = finder.describe_available()
                self._explain(
                    "A snapshot loses every write since it was taken. If you need one because the "
                    f"data is damaged, replace --keep-data with --snapshot and its name. {heading}",
                    *rows,
                )
            return
        source = (finder.locate(name) if name else None) or self._locate_uploaded_snapshot(finder)
        if source and (file := source.remote):
            self._fetch(
                "The snapshot is not on this workstation.", file.host, file.path, source.path
            )
        if source:
            self._options["--snapshot"] = str(source.path)
        elif name or not self._request.is_rollback:
            problem = f"No snapshot {quote_argument(name)} was found" if name else ""
            heading, *rows = finder.describe_available()
            self._explain(f"{problem or '--snapshot is missing'}. {heading}", *rows)
            self._options["--snapshot"] = "SNAPSHOT"

    def _locate_uploaded_snapshot(self, finder: SnapshotFinder) -> SnapshotSource | None:
        """Return the snapshot of the restore that is being taken over, if its server has it."""
        record = self._open
        if not record or self._request.replaced or record.server not in self._observation.nodes:
            return None
        data_dir = self._observation.nodes[record.server].paths.data_dir
        return finder.locate(f"{data_dir}/server/restore-{record.id}/snapshot", record.digest)

    def _complete_token(self) -> None:
        """Fetch a server's token if none was named."""
        given = str(self._request.token_file or "")
        if os.path.exists(given):  # noqa: PTH110 (`Path.exists` raises some errors)
            if not target.can_be_read_again(given):
                self._options["--token-file"] = "PATH"
            return
        # The name is not repeated, because it is the token itself if that was passed by mistake.
        problem = "The token's file does not exist." if given else "--token-file is missing."
        time = "" if self._keeps_data else " of the snapshot's time"
        problem += f" A restore needs the server token{time}."
        server = self._find_server_with_token()
        if server is None:
            self._explain(f"{problem} No server that has answered has one, so use your saved copy.")
            self._options["--token-file"] = "PATH"
            return
        paths = list_numbered_paths(target.get_download_directory(self._config) / "server-token")
        path = next(path for path in paths if not os.path.lexists(path))
        problem += " A server's own token will do, unless it was rotated since."
        self._fetch(problem, server.name, f"{server.paths.data_dir}/server/token", path)
        self._options["--token-file"] = str(path)

    def _find_server_with_token(self) -> NodeState | None:
        """Return a server that has a token, preferably one that still has its database."""
        servers = [state for state in self._observation.servers if state.settings.stored_token]
        return max(servers, key=lambda state: state.has_database, default=None)

    def _fetch(self, problem: str, host: str, path: str, destination: Path) -> None:
        """Add the command that copies a file from a host, and say where the copy will be."""
        formatter = target.create_formatter(self._config, self._client)
        self._commands.append(formatter.format_download(host, path, destination))
        self._explain(f"{problem} A command below copies it from {host} to:", str(destination))

    def _complete_statements(self) -> None:
        """Add what the gates are certain to ask for. The operator must still give each reason."""
        request = self._request
        declared = {*request.off, *request.destroyed, *request.back}
        nodes = self._cluster.nodes if request.is_rollback else self._cluster.control_planes
        reasons = {**self._observation.unreachable, **self._observation.unreachable_agents}
        silent = [
            node.name
            for node in nodes
            if node.name in reasons.keys() - declared
            and split_into_findings(reasons[node.name])[0].code == FindingCode.SSH_UNREACHABLE
        ]
        if not self._observation.servers:
            return  # The fault is more likely on the way to the cluster.
        if silent:
            self._explain(
                f"No answer came from {', '.join(silent)}. With --off, you state that a node is "
                "powered off and cannot start by itself. Being unreachable is not enough. If its "
                "data no longer exists, use --destroyed in place of --off."
            )
            self._add_statements("--off", silent)
        members = {node.name for node in self._cluster.etcd_nodes}
        off = (members & {*silent, *request.off}) - request.destroyed.keys()
        quorum = count_quorum(min_voters=len(members))
        if len(off) >= quorum and "off-majority" not in request.accepted:
            self._explain(
                "If those servers start again, they form a quorum with the old data. By accepting "
                "off-majority, you take that risk."
            )
            self._add_statements("--accept", ["off-majority"])
        risks = [name for name in ("quorum", "loss") if name not in request.accepted]
        if risks and not any(state.is_api_ready for state in self._observation.servers):
            loss = "that the database lacks" if self._keeps_data else "since the snapshot"
            self._explain(
                f"No API server is ready. By accepting {' and '.join(risks)}, you agree to lose "
                f"every write {loss}."
            )
            self._add_statements("--accept", risks)

    def _add_statements(self, option: str, names: list[str]) -> None:
        """Add an option with a placeholder for the reason, once for each name."""
        added = [f"{name}: REASON" for name in names]
        self._options[option] = [*self._options.get(option, ()), *added]

    def _format_options(self) -> list[str]:
        """Return the step's own options as words for a shell."""
        option = self._config.option
        needs_name = self._request.step == "before"
        options = self._options | {
            "--window": option.window,
            "--operator": option.operator,
            "--authorize": option.authorize or ("NAME" if needs_name else None),
        }
        words = []
        for name, given in options.items():
            for value in filter(None, given if isinstance(given, list) else [given]):
                words.append(name if value is True else f"{name}={_quote(value)}")  # noqa: PERF401
        return words


def _quote(value: str) -> str:
    """Quote a value for a shell. Double quotes leave room for an apostrophe in a reason."""
    return f'"{value}"' if re.fullmatch(r"[\w.-]+: REASON", value) else shlex.quote(value)
