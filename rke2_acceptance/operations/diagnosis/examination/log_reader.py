"""Reads the end of each log of a node. The results are never recorded, as they may hold secrets."""

import re
from contextlib import suppress
from dataclasses import replace
from datetime import datetime
from typing import Final

from rke2_acceptance.cluster.inventory.cluster import Role
from rke2_acceptance.cluster.queries.host.units import get_rke2_unit_name
from rke2_acceptance.cluster.queries.known_causes import Log
from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.cluster.queries.results import ParseError, excerpt, require_success
from rke2_acceptance.cluster.queries.secrets import without_traceback
from rke2_acceptance.cluster.transport.adaptation import DATA_DIR
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.journal import LogEntry, parse_journal, parse_pod_log
from rke2_acceptance.components.nodes.private_files import build_root_request
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.requests import Result

MAX_JOURNAL_BYTES: Final = 1024 * 1024
MAX_FILE_BYTES: Final = 256 * 1024
_MAX_JOURNAL_ENTRIES: Final = 2000
_MAX_FILE_LINES: Final = 5000
_MIN_SHOWN_LINES: Final = 100
_PATHS: Final = {
    Log.CONTAINERD: f"{DATA_DIR}/agent/containerd/containerd.log",
    Log.KUBELET: f"{DATA_DIR}/agent/logs/kubelet.log",
    Log.ETCD: "/var/log/pods/kube-system_etcd-*/etcd/*.log",
    Log.API_SERVER: "/var/log/pods/kube-system_kube-apiserver-*/kube-apiserver/*.log",
}
POD_LOGS: Final = (Log.ETCD, Log.API_SERVER, Log.POD)
_PLAIN_PATH: Final = re.compile(r"/(?!dev/|proc/)[\w./-]{1,200}")
_FILE_HEADER: Final = re.compile(rb"\0modified (\d{1,12})\n")
_LINE_TIME: Final = re.compile(r'(?:[IWEF]|time="\d{4}-)(\d\d)-?(\d\d)[ T](\d\d:\d\d:\d\d)')


def build_log_requests(cluster: Cluster, node: Node) -> dict[Log, HostCommand]:
    """Return the command that prints the end of each log that the node can have."""
    scripts = {
        Log.JOURNAL: f"journalctl -u {get_rke2_unit_name(node)} -n {_MAX_JOURNAL_ENTRIES} -o json"
        f" --all --no-pager --output-fields=MESSAGE | tail -c {MAX_JOURNAL_BYTES}"
    }
    for log, pattern in _PATHS.items():
        if node.role is Role.CONTROL_PLANE or log not in POD_LOGS:
            scripts[log] = build_tail_script(pattern)
    return {
        log: HostCommand(
            node.name,
            f"sudo -n sh -c '{script}'",
            cluster.limits.command,
            secret=True,
            is_batched=True,
            is_log=True,
        )
        for log, script in scripts.items()
    }


def build_moved_log_request(cluster: Cluster, node: Node, path: str) -> HostCommand | None:
    """Return the command for a log that a setting names, or None if its path is not a plain one."""
    if not _PLAIN_PATH.fullmatch(path):
        return None
    request = build_root_request(cluster, node, build_tail_script(path))
    return replace(request, secret=True, is_batched=True, is_log=True)


def build_tail_script(pattern: str) -> str:
    """Return a script that prints the ends of the two newest files that match a trusted pattern."""
    # A container has a file for each attempt, and the newest may have only just begun.
    newest = f'stat -L -c "%Y %n" {pattern} 2>/dev/null | sort -n | tail -n 2'
    return (
        f'for path in $({newest} | cut -d " " -f 2); do printf "\\0modified "; '
        f'stat -L -c %Y "$path"; tail -c {MAX_FILE_BYTES} "$path"; done'
    )


def format_log_command(node: Node, log: Log, lines_from_end: int = 0, moved_to: str = "") -> str:
    """Return the command with which an operator sees a log, back to beyond a certain line."""
    count = _MIN_SHOWN_LINES + round(lines_from_end, -2) * 2
    if log is Log.JOURNAL:
        return f"sudo journalctl -u {get_rke2_unit_name(node).removesuffix('.service')} -n {count}"
    command = f"tail -n {count} {moved_to or _PATHS[log]}"
    # Only root may list the pods' directories, so its shell has to expand the pattern.
    return f"sudo sh -c '{command}'" if log in POD_LOGS else f"sudo {command}"


@without_traceback
def read_log(log: Log, result: Result) -> list[LogEntry]:
    """Return the entries in the result of a log's command, or raise `InconclusiveError`."""
    output = require_success(result)
    if output.cut:
        raise InconclusiveError("it exceeds limits.read_cap_bytes")
    entries = parse_log(log, output.stdout)
    if not entries and output.stderr_lines:
        raise InconclusiveError(excerpt(output.stderr_lines[-1]))
    return entries


def parse_log(log: Log, output: bytes) -> list[LogEntry]:
    """Parse the output of a log's command, oldest entry first. Damaged lines are left out."""
    entries: list[LogEntry] = []
    if log is Log.JOURNAL:
        for line in split_lines(output, MAX_JOURNAL_BYTES):
            with suppress(ParseError):
                entries += parse_journal(line)
        return entries
    _, *parts = _FILE_HEADER.split(output, maxsplit=2)
    for modified, content in zip(parts[::2], parts[1::2], strict=True):
        lines = split_lines(content, MAX_FILE_BYTES)
        try:
            entries += parse_pod_log("\n".join(lines) if log in POD_LOGS else "")
        except ParseError:
            entries += _date_lines(lines, int(modified))
    return entries


def split_lines(content: bytes, limit: int) -> list[str]:
    """Return the complete lines. In one that was cut, a secret might not be recognized."""
    # A file has a run of zero bytes where the host lost its power.
    lines = content[-limit:].replace(b"\0", b"").decode(errors="replace").split("\n")
    complete = lines[1:] if len(content) >= limit else lines
    return list(filter(None, complete))[-_MAX_FILE_LINES:]


def _date_lines(lines: list[str], modified: int) -> list[LogEntry]:
    """Return the lines with their times, counted back from the file's last modification.

    The kubelet writes neither a year nor a time zone, so only the differences can be trusted.
    """
    entries = []
    written = 0.0
    for line in lines:
        if match := _LINE_TIME.match(line):
            with suppress(ValueError):
                # Any leap year will do.
                written = datetime.fromisoformat(match.expand(r"2024-\1-\2T\3Z")).timestamp()
        entries.append(LogEntry(written, line))
    first = next((entry.timestamp for entry in entries if entry.timestamp), 0.0)
    return [
        replace(entry, timestamp=modified - abs(written - (entry.timestamp or first)))
        for entry in entries
    ]
