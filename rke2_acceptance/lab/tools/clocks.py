"""date, sleep and timeout."""

import asyncio
import re
from datetime import UTC

from rke2_acceptance.lab.model.filesystem import NO_SUCH_FILE
from rke2_acceptance.lab.tools.call import Call, UsageError, quoted

_UNITS = {"": 1.0, "s": 1.0, "m": 60.0, "h": 3600.0, "d": 86400.0}


async def date(call: Call) -> None:
    """`date [-u] [-Is] [+FORMAT]`."""
    options = call.options("-u|--utc -Is|--iso-8601=seconds")
    now = call.world.now(call.host).astimezone(UTC)
    form = "%Y-%m-%dT%H:%M:%S+00:00" if "-Is" in options else "%a %b %e %H:%M:%S UTC %Y"
    form = next((word[1:] for word in options.rest if word.startswith("+")), form)
    call.say(now.strftime(form.replace("%N", "%f137").replace("%s", str(int(now.timestamp())))))


async def sleep(call: Call) -> None:
    """`sleep TIME…`, in real time."""
    if not call.arguments:
        raise UsageError("sleep: missing operand\nTry 'sleep --help' for more information.")
    await asyncio.sleep(sum(duration("sleep", word) for word in call.arguments))


async def timeout(call: Call) -> int:
    """`timeout [-k TIME] TIME COMMAND …`; 124 when the time is over."""
    valued = "-k|--kill-after -s|--signal"
    words = call.options("--foreground", valued, rc=125, stop_at_first=True).rest
    if len(words) < 2:
        raise UsageError("timeout: missing operand", 125)
    limit = duration("timeout", words[0])
    if call.shell.find(words[1]) is None:
        return call.fail(f"timeout: failed to run command {quoted(words[1])}: {NO_SUCH_FILE}", 127)
    try:
        async with asyncio.timeout(limit or None):
            return await call.shell.execute(words[1:], call.streams)
    except TimeoutError:
        return 124


def duration(name: str, text: str) -> float:
    """Seconds of `3`, `0.5s` or `2m`."""
    match = re.fullmatch(r"(\d+(?:\.\d*)?|\.\d+)([smhd]?)", text)
    if not match:
        rc = 125 if name == "timeout" else 1
        raise UsageError(f"{name}: invalid time interval {quoted(text)}", rc)
    return float(match.group(1)) * _UNITS[match.group(2)]
