"""Reads the logs of rke2-server and etcd on a node, from a time on that node's clock.

etcd and the API server run in pods, so their output is not in the unit's journal.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Annotated, Any, Final

from msgspec import Meta, field

from rke2_acceptance.cluster.queries.host.partial_results import unexpected_result_error
from rke2_acceptance.cluster.queries.json_models import JsonModel, as_json, convert_json
from rke2_acceptance.cluster.queries.query import Observer, Query, query
from rke2_acceptance.cluster.queries.requests import CommandResult, HostCommand, Request, Result
from rke2_acceptance.cluster.queries.results import (
    ParseError,
    Unknown,
    parse_stdout,
    require_success,
    value_or_unknown,
)
from rke2_acceptance.drills.units import (
    RKE2_SERVER_UNIT,
    build_services_request,
    parse_server_services,
)
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node

MAX_ETCD_LOG_BYTES: Final = 8_000_000
_NO_ENTRIES_LINE = "-- No entries --"
_TIMESTAMP_PATTERN = re.compile(r"\d{1,12}\.\d{1,9}\n?")
_CRI_LOG_LINE = re.compile(r"(?P<at>\S+) (?:stdout|stderr) (?P<part>[PF]) (?P<text>.*)")


class _JournalRecord(JsonModel, frozen=True):
    stamp: Annotated[str, Meta(pattern=r"\A[0-9]{1,18}\Z")] = field(name="__REALTIME_TIMESTAMP")
    message: Any = field(name="MESSAGE", default="")
    unit: Any = field(name="_SYSTEMD_UNIT", default=None)
    invocation: Any = field(name="_SYSTEMD_INVOCATION_ID", default="")


@dataclass(frozen=True, slots=True)
class LogEntry:
    """One entry of a journal or a container log.

    Attributes:
        timestamp: Seconds since the epoch on the node's clock.
        text: The message, or None if journalctl omitted it because of its length.
        is_from_unit: Whether the unit's processes wrote it, rather than systemd.
        invocation: The invocation ID, which changes with every start of the unit.
    """

    timestamp: float
    text: str | None
    is_from_unit: bool = True
    invocation: str = ""


@dataclass(frozen=True, slots=True)
class Journal:
    """One server's log entries from `since` to `now`, oldest first."""

    node: str
    since: int
    now: float
    restarts: int  # How often systemd has restarted the unit automatically.
    server: tuple[LogEntry, ...]
    etcd: tuple[LogEntry, ...] | Unknown
    etcd_log_start: float = 0.0  # The time of the oldest etcd log line on the node.


class Journals(Observer):
    """Queries of the logs of servers."""

    @query
    def for_node(self, node: Node, since: int) -> Query[Journal]:
        """Return what rke2-server and etcd logged after `since`, a time on the node's clock."""
        cluster, request = self.cluster, _build_journal_command(self.cluster, node, since)
        services, journal, pod, clock = yield (
            build_services_request(cluster, node),
            request,
            _build_etcd_log_command(cluster, node),
            build_timestamp_command(cluster, node.name),
        )
        restarts = parse_stdout(require_success(services), parse_server_services).server.restarts
        if restarts is None:
            raise unexpected_result_error(services, "systemd did not report NRestarts")
        now = parse_stdout(require_success(clock), parse_epoch_timestamp)
        server = read_journal({request: journal}, request, RKE2_SERVER_UNIT)
        if isinstance(
            etcd := value_or_unknown(lambda: _read_etcd_log(require_success(pod))), Unknown
        ):
            return Journal(node.name, since, now, restarts, server, etcd)
        window = tuple(entry for entry in etcd if entry.timestamp >= since)
        return Journal(node.name, since, now, restarts, server, window, etcd[0].timestamp)


def build_timestamp_command(cluster: Cluster, host: str) -> HostCommand:
    """Build a command that prints the host's time in seconds since the epoch."""
    return HostCommand(host, "date -u +%s.%N", cluster.limits.command)


def _build_journal_command(cluster: Cluster, node: Node, since: int) -> HostCommand:
    """Build the command that reads a node's rke2-server journal since a Unix time."""
    # Without --all, messages over 4096 bytes are printed as null, and panics are that long.
    command = f"sudo -n journalctl -u {RKE2_SERVER_UNIT} --since=@{since} -o json --all --no-pager"
    command += " --output-fields=MESSAGE,_SYSTEMD_UNIT,_SYSTEMD_INVOCATION_ID"
    return HostCommand(node.name, command, cluster.limits.command, is_log=True)


def _build_etcd_log_command(cluster: Cluster, node: Node) -> HostCommand:
    """Build a command that prints the suspicious, first and last lines of etcd's log files."""
    files = "/var/log/pods/kube-system_etcd-*/etcd/*.log*"
    # The kubelet keeps five files of 10 MiB and compresses the older ones. To limit the output,
    # only the first and last line of each file and the lines that may show damage are printed.
    damage_pattern = "corrupt|checksum|mismatch|broken|hash|inconsisten|panic|damage"
    filters = (
        "head -n 1",
        'grep -avE "level.:.(debug|info|warn)"',
        f'grep -aiE "{damage_pattern}"',
        "tail -n 1",
    )
    pipelines = "".join(f"gzip -cdf $f | {line_filter}; " for line_filter in filters)
    command = f"sudo -n sh -c 'for f in {files}; do {pipelines}done | tail -c {MAX_ETCD_LOG_BYTES}'"
    return HostCommand(node.name, command, cluster.limits.command, is_log=True)


def parse_epoch_timestamp(text: str) -> float:
    """Parse the output of `date -u +%s.%N` into seconds since the epoch."""
    if not _TIMESTAMP_PATTERN.fullmatch(text):
        raise ParseError("not seconds and nanoseconds")
    return float(text)


def read_journal(
    results: Mapping[Request, Result], request: HostCommand, unit: str
) -> tuple[LogEntry, ...]:
    """Return the entries from the result of `journalctl -u UNIT -o json --all`.

    Raise `InconclusiveError` if the command failed or lacked permission to see all entries.
    """
    output = require_success(results[request])
    if "Hint: You are currently not seeing" in output.stderr_text:
        raise unexpected_result_error(output, "journalctl lacks permission to read all entries")
    return parse_stdout(output, lambda text: parse_journal(text, unit))


def parse_journal(text: str, unit: str = RKE2_SERVER_UNIT) -> tuple[LogEntry, ...]:
    """Parse the output of `journalctl -u UNIT -o json --all`, which may have no entries."""
    lines = [line for line in text.splitlines() if line.strip()]
    return (
        ()
        if lines == [_NO_ENTRIES_LINE]
        else tuple(_parse_journal_line(line, unit) for line in lines)
    )


def _parse_journal_line(line: str, unit: str) -> LogEntry:
    """Parse one line of `journalctl -o json` output into a log entry."""
    row = as_json(_JournalRecord)(line)
    invocation = row.invocation if isinstance(row.invocation, str) else ""
    return LogEntry(
        int(row.stamp) / 1e6, _decode_message(row.message), row.unit == unit, invocation
    )


def _decode_message(value: object) -> str | None:
    """Convert a journal MESSAGE field to text, or to None if it was too long to be printed.

    The field is a string, a list of byte values, a list of several such values, or null.
    """
    if value is None or isinstance(value, str):
        return value
    parts = convert_json(value, list[Any])
    if parts and all(isinstance(part, int) and 0 <= part <= 255 for part in parts):
        return bytes(parts).decode("utf-8", errors="replace")
    texts = [_decode_message(part) for part in parts]
    return None if None in texts else "\n".join(map(str, texts))


def _read_etcd_log(result: CommandResult) -> list[LogEntry]:
    """Return etcd's distinct log entries in time order, unless the output is incomplete."""
    if any("Broken pipe" not in line for line in result.stderr_lines):
        raise unexpected_result_error(result, "etcd's log cannot be read: does the etcd pod exist?")
    entries = parse_stdout(result, parse_pod_log)
    if len(result.stdout) >= MAX_ETCD_LOG_BYTES:
        raise unexpected_result_error(
            result, f"etcd wrote more than {MAX_ETCD_LOG_BYTES:,} bytes of errors"
        )
    return sorted(dict.fromkeys(entries), key=lambda entry: entry.timestamp)


def parse_pod_log(text: str) -> tuple[LogEntry, ...]:
    """Parse concatenated container log files, whose first line may be truncated."""
    entries, last_timestamp, partial_text = [], None, ""
    for line in text.splitlines():
        if (match := _CRI_LOG_LINE.fullmatch(line)) and (
            timestamp := _parse_iso_timestamp(match["at"])
        ) is not None:
            last_timestamp, partial_text = timestamp, partial_text + match["text"]
            if match["part"] == "F":
                entries.append(LogEntry(timestamp, partial_text))
                partial_text = ""
        elif last_timestamp is not None and line.strip():
            entries.append(LogEntry(last_timestamp, line))
    if not entries:
        raise ParseError("no container log lines")
    return tuple(entries)


def _parse_iso_timestamp(text: str) -> float | None:
    """Convert an ISO 8601 timestamp to Unix time, or return None if it is invalid."""
    try:
        return datetime.fromisoformat(text).timestamp()
    except ValueError, OverflowError:
        return None
