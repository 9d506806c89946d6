"""journalctl 255: what units wrote, as text or as JSON."""

import json
import re
from datetime import UTC, datetime, timedelta
from fnmatch import fnmatchcase

from rke2_acceptance.lab.model.host import JournalEntry
from rke2_acceptance.lab.tools.call import INVALID_OPTION_TEMPLATE, Invocation, UsageError

_SECONDS_PER_UNIT = {"sec": 1, "s": 1, "min": 60, "m": 60, "hour": 3600, "h": 3600}
_PRIORITY_NAMES = ("emerg", "alert", "crit", "err", "warning", "notice", "info", "debug")
_PRIORITIES = {key: at for at, name in enumerate(_PRIORITY_NAMES) for key in (name, str(at))}


async def journalctl(call: Invocation) -> None:
    """`journalctl -u UNIT [-n N] [-p LEVEL] [--since=@EPOCH] [-o short|cat|json] [--no-pager]`."""
    valued = "-u|--unit -n|--lines -o|--output --since --until -p|--priority --output-fields"
    options = call.parse_options(
        "--no-pager -q|--quiet -r -e -b -a|--all", valued, INVALID_OPTION_TEMPLATE
    )
    form, level = options.get("-o") or "short", options.get("-p") or "debug"
    if form not in ("short", "cat", "json"):
        raise UsageError(f"Unknown output format '{form}'.")
    if level not in _PRIORITIES:
        raise UsageError(f"Unknown log level {level}")
    names = [name if "." in name else f"{name}.service" for name in options.get_all("-u")]
    lines = [line for line in call.host.journal if line.priority <= _PRIORITIES[level]]
    lines = [each for each in lines if any(fnmatchcase(each.unit, n) for n in names or ["*"])]
    for option, keeps in (("--since", True), ("--until", False)):
        if (text := options.get(option)) is not None:
            edge = _parse_timestamp(call, text)
            lines = [line for line in lines if (line.timestamp >= edge) == keeps]
    if count := options.get("-n"):
        lines = lines[-int(count) :] if int(count) else []
    if call.user != "root" and not call.host.sudo:
        lines = []
    for line in reversed(lines) if "-r" in options else lines:
        head = f"{line.timestamp:%b %d %H:%M:%S} {call.host.name} {line.program}[{line.pid}]: "
        if form == "json":
            call.print_lines(_format_json_entry(call, line, options.get("--output-fields")))
        else:
            call.print_lines(line.message if form == "cat" else head + line.message)
    if not lines and form != "json" and "-q" not in options:
        call.print_lines("-- No entries --")


def _parse_timestamp(call: Invocation, text: str) -> datetime:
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
    kept = {
        "__REALTIME_TIMESTAMP",
        "_BOOT_ID",
        *(output_fields.split(",") if output_fields else fields),
    }
    return json.dumps({key: each for key, each in fields.items() if key in kept})
