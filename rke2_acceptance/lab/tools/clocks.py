"""date, sleep and timeout, and durations as Go programs read and print them."""

import asyncio
import re
from datetime import UTC, timedelta

from rke2_acceptance.lab.model.filesystem import NO_SUCH_FILE
from rke2_acceptance.lab.tools.call import Invocation, UsageError, gnu_quote

_DURATION_PART_PATTERN = re.compile(r"(\d+(?:\.\d+)?)(ms|h|m|s)")

_SECONDS_PER_UNIT = {"": 1.0, "ms": 0.001, "s": 1.0, "m": 60.0, "h": 3600.0, "d": 86400.0}


def parse_go_duration(text: str) -> float:
    """Convert a Go duration such as `1m30s` to seconds, or raise pflag's error."""
    if text != "0" and (not text or _DURATION_PART_PATTERN.sub("", text)):
        raise UsageError(
            f'invalid argument "{text}" for "--timeout" flag: time: invalid duration "{text}"'
        )
    return sum(
        float(number) * _SECONDS_PER_UNIT[unit]
        for number, unit in _DURATION_PART_PATTERN.findall(text)
    )


def format_go_duration(seconds: float) -> str:
    """Format seconds as Go prints a duration, such as `5m0s`, `8s` or `1.5s`."""
    total_minutes, rest = divmod(seconds, 60)
    hours, minutes = divmod(int(total_minutes), 60)
    text = f"{rest:.9f}".rstrip("0").rstrip(".") + "s"
    if hours:
        return f"{hours}h{minutes}m{text}"
    return f"{minutes}m{text}" if minutes else text


async def date(call: Invocation) -> None:
    """Emulate `date [-u] [-Is] [-d "+N seconds"] [+FORMAT]`."""
    options = call.parse_options("-u|--utc -Is|--iso-8601=seconds", "-d")
    offset = re.fullmatch(r"\+(\d{1,9}) seconds", options.get("-d") or "+0 seconds")
    if offset is None:
        raise UsageError("date: the lab supports only `-d '+N seconds'`")
    now = call.world.now(call.host).astimezone(UTC) + timedelta(seconds=int(offset[1]))
    form = "%Y-%m-%dT%H:%M:%S+00:00" if "-Is" in options else "%a %b %e %H:%M:%S UTC %Y"
    form = next((word[1:] for word in options.positional if word.startswith("+")), form)
    call.print_lines(
        now.strftime(form.replace("%N", "%f137").replace("%s", str(int(now.timestamp()))))
    )


async def sleep(call: Invocation) -> None:
    """Emulate `sleep TIME…`, in real time."""
    if not call.arguments:
        raise UsageError("sleep: missing operand\nTry 'sleep --help' for more information.")
    await asyncio.sleep(sum(parse_time_interval("sleep", word) for word in call.arguments))


async def timeout(call: Invocation) -> int:
    """Emulate `timeout [-k TIME] TIME COMMAND …`, which exits with status 124 on a timeout."""
    value_flags = "-k|--kill-after -s|--signal"
    arguments = call.parse_options(
        "--foreground", value_flags, rc=125, stop_at_first=True
    ).positional
    if len(arguments) < 2:
        raise UsageError("timeout: missing operand", 125)
    limit = parse_time_interval("timeout", arguments[0])
    if call.shell.find_executable(arguments[1]) is None:
        return call.fail(
            f"timeout: failed to run command {gnu_quote(arguments[1])}: {NO_SUCH_FILE}", 127
        )
    try:
        async with asyncio.timeout(limit or None):
            return await call.shell.execute(arguments[1:], call.streams)
    except TimeoutError:
        return 124


def parse_time_interval(program: str, text: str) -> float:
    """Convert an interval such as `3`, `0.5s` or `2m` to seconds."""
    match = re.fullmatch(r"(\d+(?:\.\d*)?|\.\d+)([smhd]?)", text)
    if not match:
        rc = 125 if program == "timeout" else 1
        raise UsageError(f"{program}: invalid time interval {gnu_quote(text)}", rc)
    return float(match.group(1)) * _SECONDS_PER_UNIT[match.group(2)]
