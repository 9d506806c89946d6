"""A simulation of journalctl 255, which prints the logs of units as text or JSON."""

import json
import re
from datetime import UTC, datetime, timedelta
from fnmatch import fnmatchcase

from rke2_acceptance.lab.model.host import JournalEntry
from rke2_acceptance.lab.tools.call import INVALID_OPTION_TEMPLATE, Invocation, UsageError

_SECONDS_PER_UNIT = {"sec": 1, "s": 1, "min": 60, "m": 60, "hour": 3600, "h": 3600}
_PRIORITY_NAMES = ("emerg", "alert", "crit", "err", "warning", "notice", "info", "debug")
_PRIORITIES = {
    key: priority for priority, name in enumerate(_PRIORITY_NAMES) for key in (name, str(priority))
}


async def journalctl(call: Invocation) -> None:
    """Simulate `journalctl -u UNIT [-n N] [-p LEVEL] [--since=@EPOCH] [-o short|cat|json]`."""
    value_options = "-u|--unit -n|--lines -o|--output --since --until -p|--priority --output-fields"
    options = call.parse_options(
        "--no-pager -q|--quiet -r -e -b -a|--all", value_options, INVALID_OPTION_TEMPLATE
    )
    output_format, level = options.get("-o") or "short", options.get("-p") or "debug"
    if output_format not in ("short", "cat", "json"):
        raise UsageError(f"Unknown output format '{output_format}'.")
    if level not in _PRIORITIES:
        raise UsageError(f"Unknown log level {level}")
    names = [name if "." in name else f"{name}.service" for name in options.get_all("-u")]
    lines = [line for line in call.host.journal if line.priority <= _PRIORITIES[level]]
    lines = [
        entry
        for entry in lines
        if any(fnmatchcase(entry.unit, pattern) for pattern in names or ["*"])
    ]
    for option, keep_later in (("--since", True), ("--until", False)):
        if (text := options.get(option)) is not None:
            boundary = _parse_timestamp(call, text)
            lines = [line for line in lines if (line.timestamp >= boundary) == keep_later]
    if count := options.get("-n"):
        lines = lines[-int(count) :] if int(count) else []
    if call.user != "root" and not call.host.sudo:
        lines = []
    for line in reversed(lines) if "-r" in options else lines:
        prefix = f"{line.timestamp:%b %d %H:%M:%S} {call.host.name} {line.program}[{line.pid}]: "
        if output_format == "json":
            call.print_lines(_format_json_entry(call, line, options.get("--output-fields")))
        else:
            call.print_lines(line.message if output_format == "cat" else prefix + line.message)
    if not lines and output_format != "json" and "-q" not in options:
        call.print_lines("-- No entries --")


def _parse_timestamp(call: Invocation, text: str) -> datetime:
    """Parse a journalctl time argument: epoch seconds, a relative time or a UTC date."""
    if re.fullmatch(r"@\d+(\.\d+)?", text):
        return datetime.fromtimestamp(float(text[1:]), UTC)
    if (match := re.fullmatch(r"-(\d+) ?(\w+?)s?", text)) and match[2] in _SECONDS_PER_UNIT:
        return call.world.now(call.host) - timedelta(
            seconds=_SECONDS_PER_UNIT[match[2]] * int(match[1])
        )
    try:
        return datetime.strptime(text.removesuffix(" UTC"), "%Y-%m-%d %H:%M:%S").replace(tzinfo=UTC)
    except ValueError:
        raise UsageError(f"Failed to parse timestamp: {text}") from None


def _format_json_entry(call: Invocation, line: JournalEntry, output_fields: str | None) -> str:
    """Format a journal entry as one line of `journalctl -o json` output."""
    host, by_systemd = call.host, line.program == "systemd"
    invocation = call.world.seed.derive_hex("invocation", host.name, line.unit, digits=32)
    fields = {
        "__REALTIME_TIMESTAMP": str(int(line.timestamp.timestamp() * 1_000_000)),
        "_BOOT_ID": host.boot_id.replace("-", ""),
        "_MACHINE_ID": host.machine_id,
        "_HOSTNAME": host.name,
        "_TRANSPORT": "journal" if by_systemd else "stdout",
        "_PID": str(line.pid),
        "_SYSTEMD_UNIT": "init.scope" if by_systemd else line.unit,
        **({"UNIT": line.unit} if by_systemd else {}),
        "INVOCATION_ID" if by_systemd else "_SYSTEMD_INVOCATION_ID": invocation,
        "SYSLOG_IDENTIFIER": line.program,
        "PRIORITY": str(line.priority),
        "MESSAGE": line.message,
    }
    selected = {
        "__REALTIME_TIMESTAMP",
        "_BOOT_ID",
        *(output_fields.split(",") if output_fields else fields),
    }
    return json.dumps({key: value for key, value in fields.items() if key in selected})
