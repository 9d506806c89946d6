"""What a control plane's server and its etcd wrote since a moment on that node's own clock.

etcd and the API server run in pods: their lines are not in the unit's journal (facts, section 16).
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from datetime import datetime
from typing import TYPE_CHECKING, Annotated, Any, Final

from msgspec import Meta, field

from rke2_acceptance.drills.units import (
    RKE2_SERVER_UNIT,
    build_services_request,
    parse_server_services,
)
from rke2_acceptance.queries.host.partial_results import unexpected_result_error
from rke2_acceptance.queries.json_models import JsonModel, as_json, convert_json
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.requests import CommandResult, HostCommand, Request, Result
from rke2_acceptance.queries.results import (
    ParseError,
    Unknown,
    parse_stdout,
    require_success,
    value_or_unknown,
)

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rke2_acceptance.inventory.cluster import Cluster, Node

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
    """One line."""

    timestamp: float  # seconds since 1970 on the node's clock
    text: str | None  # None if it is too long to be shown
    is_from_unit: bool = True  # written by the unit's own processes, not by systemd about it
    invocation: str = ""  # changes with every start of the unit


@dataclass(frozen=True, slots=True)
class Journal:
    """One control plane's lines from `since` to `now`, oldest first."""

    node: str
    since: int
    now: float
    restarts: int  # the unit's automatic ones so far
    server: tuple[LogEntry, ...]
    etcd: tuple[LogEntry, ...] | Unknown
    etcd_log_start: float = 0.0  # the oldest line of that log that the node still has


class Journals(Observer):
    """The logs of control planes."""

    @query
    def for_node(self, node: Node, since: int) -> Query[Journal]:
        """What that node's server and etcd wrote since then; `since` is of the node's own clock."""
        cluster, request = self.cluster, _build_journal_command(self.cluster, node, since)
        services, journal, pod, clock = yield (
            build_services_request(cluster, node),
            request,
            _build_etcd_log_command(cluster, node),
            build_timestamp_command(cluster, node.name),
        )
        restarts = parse_stdout(require_success(services), parse_server_services).server.restarts
        if restarts is None:
            raise unexpected_result_error(services, "systemd tells no NRestarts")
        now = parse_stdout(require_success(clock), parse_epoch_timestamp)
        server = read_journal({request: journal}, request, RKE2_SERVER_UNIT)
        if isinstance(
            etcd := value_or_unknown(lambda: _read_etcd_log(require_success(pod))), Unknown
        ):
            return Journal(node.name, since, now, restarts, server, etcd)
        window = tuple(each for each in etcd if each.timestamp >= since)
        return Journal(node.name, since, now, restarts, server, window, etcd[0].timestamp)


def build_timestamp_command(cluster: Cluster, host: str) -> HostCommand:
    """Ask a host's clock."""
    return HostCommand(host, "date -u +%s.%N", cluster.limits.command)


def _build_journal_command(cluster: Cluster, node: Node, since: int) -> HostCommand:
    # Without --all, what is longer than 4096 bytes comes as null: the longest are panics.
    command = f"sudo -n journalctl -u {RKE2_SERVER_UNIT} --since=@{since} -o json --all --no-pager"
    command += " --output-fields=MESSAGE,_SYSTEMD_UNIT,_SYSTEMD_INVOCATION_ID"
    return HostCommand(node.name, command, cluster.limits.command)


def _build_etcd_log_command(cluster: Cluster, node: Node) -> HostCommand:
    files = "/var/log/pods/kube-system_etcd-*/etcd/*.log*"
    # The kubelet keeps five files of 10 MiB, the older ones compressed. Of each: its two ends, and
    # what is not known to be harmless.
    words = "corrupt|checksum|mismatch|broken|hash|inconsisten|panic|damage"
    filters = (
        "head -n 1",
        'grep -avE "level.:.(debug|info|warn)"',
        f'grep -aiE "{words}"',
        "tail -n 1",
    )
    each = "".join(f"gzip -cdf $f | {kept}; " for kept in filters)
    command = f"sudo -n sh -c 'for f in {files}; do {each}done | tail -c {MAX_ETCD_LOG_BYTES}'"
    return HostCommand(node.name, command, cluster.limits.command)


def parse_epoch_timestamp(text: str) -> float:
    """`date -u +%s.%N`."""
    if not _TIMESTAMP_PATTERN.fullmatch(text):
        raise ParseError("not seconds and nanoseconds")
    return float(text)


def read_journal(
    results: Mapping[Request, Result], request: HostCommand, unit: str
) -> tuple[LogEntry, ...]:
    """Read the answer to `journalctl -u UNIT -o json --all`."""
    output = require_success(results[request])
    if "Hint: You are currently not seeing" in output.stderr_text:
        raise unexpected_result_error(output, "journalctl may not see everything")
    return parse_stdout(output, lambda text: parse_journal(text, unit))


def parse_journal(text: str, unit: str = RKE2_SERVER_UNIT) -> tuple[LogEntry, ...]:
    """`journalctl -u UNIT -o json --all`; no entries is an answer."""
    lines = [line for line in text.splitlines() if line.strip()]
    return (
        ()
        if lines == [_NO_ENTRIES_LINE]
        else tuple(_parse_journal_line(line, unit) for line in lines)
    )


def _parse_journal_line(line: str, unit: str) -> LogEntry:
    row = as_json(_JournalRecord)(line)
    invocation = row.invocation if isinstance(row.invocation, str) else ""
    return LogEntry(
        int(row.stamp) / 1e6, _decode_message(row.message), row.unit == unit, invocation
    )


def _decode_message(value: object) -> str | None:
    """Text; bytes that are no text, as numbers; several of them; or null, which is too long."""
    if value is None or isinstance(value, str):
        return value
    parts = convert_json(value, list[Any])
    if parts and all(isinstance(part, int) and 0 <= part <= 255 for part in parts):
        return bytes(parts).decode("utf-8", errors="replace")
    texts = [_decode_message(part) for part in parts]
    return None if None in texts else "\n".join(map(str, texts))


def _read_etcd_log(result: CommandResult) -> list[LogEntry]:
    if any("Broken pipe" not in each for each in result.stderr_lines):
        raise unexpected_result_error(result, "etcd's log cannot be read: is etcd's pod there?")
    entries = parse_stdout(result, parse_pod_log)
    if len(result.stdout) >= MAX_ETCD_LOG_BYTES:
        raise unexpected_result_error(
            result, f"etcd wrote more than {MAX_ETCD_LOG_BYTES:,} bytes of errors"
        )
    return sorted(dict.fromkeys(entries), key=lambda entry: entry.timestamp)


def parse_pod_log(text: str) -> tuple[LogEntry, ...]:
    """Container log files, one after another; the first line may have lost its beginning."""
    entries, last, begun = [], None, ""
    for line in text.splitlines():
        if (match := _CRI_LOG_LINE.fullmatch(line)) and (
            at := _parse_iso_timestamp(match["at"])
        ) is not None:
            last, begun = at, begun + match["text"]
            if match["part"] == "F":
                entries.append(LogEntry(at, begun))
                begun = ""
        elif last is not None and line.strip():
            entries.append(LogEntry(last, line))
    if not entries:
        raise ParseError("not one line of a container's log")
    return tuple(entries)


def _parse_iso_timestamp(text: str) -> float | None:
    try:
        return datetime.fromisoformat(text).timestamp()
    except (ValueError, OverflowError):
        return None
