"""Reads the files in which one host keeps the events of a roll, and finds damage in them.

Each file has the time of its event by that host's clock. A reader converts it to its own clock, so
no decision compares the clocks of two workstations.
"""

import json
import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from typing import Final

from rke2_acceptance.cluster.queries.host.clocks import CLOCK_COMMAND
from rke2_acceptance.cluster.queries.results import (
    ParseError,
    excerpt,
    parse_stdout,
    require_success,
)
from rke2_acceptance.procedures.rolls.events import EventType, NewerRollError, RollEvent
from rke2_acceptance.procedures.rolls.state import Roll, replay_events
lazy from rke2_acceptance.cluster.queries.requests import Result

_LINE: Final = re.compile(r"(\d{8})\.json(?::(.*))?", re.ASCII | re.DOTALL)
_MARKER: Final = re.compile(r"(?m)^(\d{8})\.stored$", re.ASCII)
_HOST_TIME: Final = re.compile(r"\d{9,11}(?:\.\d{1,9})?", re.ASCII)
_PLAIN_WORD: Final = re.compile(r"\w[\w.+-]{0,62}", re.ASCII)
_MALFORMED: Final = (ArithmeticError, LookupError, RecursionError, TypeError, ValueError)


@dataclass(frozen=True, slots=True)
class HostClock:
    """One reading of a host's clock, which was taken at some point during a command.

    Both conversions give the earliest possible time, so that a slow connection cannot make an event
    seem later than something that really followed it. All times are in epoch seconds.

    Attributes:
        reading: What the host's clock showed.
        sent: When the command was sent, by this workstation's clock.
        received: When it ended, by this workstation's clock.
    """

    reading: float
    sent: float
    received: float

    def to_host_time(self, time: datetime) -> float:
        """Return what the host's clock shows at a time of this workstation."""
        return round(self.reading + time.timestamp() - self.received, 3)

    def from_host_time(self, host_time: object) -> datetime | None:
        """Return this workstation's time for a past time of the host, or None if it is not one."""
        if not isinstance(host_time, int | float) or not 0 < host_time <= self.reading:
            return None
        return datetime.fromtimestamp(self.sent + host_time - self.reading, UTC)


@dataclass(frozen=True, slots=True)
class HostEvents:
    """The events that one host keeps.

    Attributes:
        numbers: The numbers of all files, including those of earlier rolls.
        events: The intact events of the latest roll, by their numbers.
        roll: The latest roll. If there is damage, this is only what the intact events say.
        damage: What is wrong with the files, or an empty string.
    """

    host: str
    clock: HostClock
    numbers: tuple[int, ...] = ()
    events: Mapping[int, RollEvent] = field(default_factory=dict)
    roll: Roll | None = None
    damage: str = ""


def format_file_name(number: int) -> str:
    """Return the name of an event's file."""
    return f"{number:08}.json"


def format_marker_name(number: int) -> str:
    """Return the name of the empty file that shows that the newest event has been stored."""
    return f"{number:08}.stored"


def format_read_script(directory: str) -> str:
    """Return the script that prints each file's lines, the files' names, and the host's time.

    The names reveal the files that are empty or unreadable. They are listed last, so that a file
    that a new roll has just removed is not among them. The markers are found first, so that none is
    newer than the events.
    """
    return (
        f"{{ test ! -e {directory} || {{ cd {directory} && set -- *.stored *.json && "
        """{ grep -asH '' "$@"; test $? -le 2; } && { ls -d "$@" 2>/dev/null; true; }; }; } && """
        f"{CLOCK_COMMAND}"
    )


def encode_event(number: int, event: RollEvent, clock: HostClock) -> bytes:
    """Return the content of an event's file."""
    entry = {"number": number, "host_time": clock.to_host_time(event.at), "event": event.to_json()}
    return json.dumps(entry).encode() + b"\n"


def parse_host_events(host: str, result: Result) -> HostEvents:
    """Return what the script of `format_read_script` found.

    Raises:
        InconclusiveError: The script failed, or its output is incomplete.
        NewerRollError: A newer release stored the latest roll.
    """
    output = require_success(result)
    # A damaged file may contain any bytes.
    output = replace(output, stdout=output.stdout.decode(errors="replace").encode())
    reading = parse_stdout(output, _parse_host_time)
    sent = output.at.timestamp()
    clock = HostClock(reading, sent, sent + output.seconds)
    contents = _split_files(output.text)
    events: dict[int, RollEvent] = {}
    problems = [
        f"{format_file_name(number)} is missing"
        for number in map(int, _MARKER.findall(output.text))
        if number > max(contents, default=0)
    ]
    # The files before the latest opening belong to a closed roll, and are about to be removed.
    previous = None
    for number in sorted(contents, reverse=True):
        if previous is not None and number != previous - 1:
            problems.append(f"{format_file_name(previous - 1)} is missing")
        previous = number
        try:
            events[number] = _decode_event(number, contents[number], clock)
        except NewerRollError:
            raise
        except _MALFORMED as error:
            problems.append(f"{format_file_name(number)} {_explain(contents[number], error)}")
            continue
        if events[number].type is EventType.OPENED:
            break
    events = dict(sorted(events.items()))
    roll = None
    try:
        roll = _replay(events) if contents else None
    except _MALFORMED as error:
        problems.insert(0, str(error))
    damage = problems[-1] if problems else ""
    return HostEvents(host, clock, tuple(sorted(contents)), events, roll, damage)


def _parse_host_time(text: str) -> float:
    """Parse the last line of the script's output, which also shows that nothing was cut off."""
    last_line = text.rstrip().rpartition("\n")[2]
    if not _HOST_TIME.fullmatch(last_line):
        raise ParseError("it does not end with the host's time")
    return float(last_line)


def _split_files(text: str) -> dict[int, str]:
    """Return the content of each file by its number. Files with other names are ignored."""
    lines: dict[int, list[str]] = {}
    for line in text.split("\n"):
        if match := _LINE.fullmatch(line):
            lines.setdefault(int(match[1]), []).append(match[2] or "")
    return {number: "\n".join(file_lines) for number, file_lines in lines.items()}


def _decode_event(number: int, content: str, clock: HostClock) -> RollEvent:
    """Return the event in a file, or raise one of `_MALFORMED`."""
    entry = json.loads(content.removeprefix("\N{BYTE ORDER MARK}"))
    event = RollEvent.from_json(entry["event"])
    if entry["number"] != number:
        raise ValueError("it has the number of another event")
    return replace(event, converted_at=clock.from_host_time(entry.get("host_time")))


def _explain(content: str, error: Exception) -> str:
    """Return what is wrong with a file, as the end of a sentence that starts with its name."""
    if not content.strip():
        return "is empty or unreadable"
    if isinstance(error, json.JSONDecodeError):
        return "is truncated or is not JSON"
    return f"is malformed: {excerpt(str(error))}"


def _replay(events: Mapping[int, RollEvent]) -> Roll:
    """Return the roll that the events describe, or raise `ValueError`."""
    roll = replay_events(events.values())
    if roll is None:
        raise ValueError("its first event is missing")
    # These two end up in commands and selectors that the operator copies.
    if not all(map(_PLAIN_WORD.fullmatch, (roll.id, roll.target or "none"))):
        raise ValueError("its id or its target is malformed")
    if roll.is_open and len(roll.events) != len(events):
        raise ValueError("one of its events belongs to another roll")
    return roll
