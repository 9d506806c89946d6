"""Finds the user's frames in a traceback. Files get their locations, and the console their source.

A literal secret in a source line cannot be recognized, so no source line is ever stored in a file.
"""

import linecache
import os
import re
import sys
import traceback
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from types import FrameType
from typing import Final

import pytest

from rke2_acceptance.common.findings.verdicts import INTERNAL_PACKAGES
from rke2_acceptance.common.messages.text import shorten
from rke2_acceptance.session.checks import console_details, subprocesses
from rke2_acceptance.session.checks.assertion_tracing import is_library_file
from rke2_acceptance.session.output.sanitize import sanitize_output_line
lazy from rke2_acceptance.records.report.cards import Card

_MAX_FRAMES: Final = 20
_MAX_SOURCE_LENGTH: Final = 300
_STYLES_WITH_SOURCE: Final = frozenset({"short", "long", "native"})
_RAISING_ROW: Final = re.compile(r"((?:- )?at (.+?:\d+))(?:: assert .+)?")


@dataclass(frozen=True, slots=True)
class UserFrame:
    """A line of a user's test, fixture or helper. `source` is empty if it must not be shown."""

    location: str
    function: str
    source: str


_TRACEBACKS: Final = pytest.StashKey[dict[str, list[UserFrame]]]()


def list_outside_frames(error: BaseException) -> list[tuple[FrameType, int]]:
    """Return the frames that belong to neither Python nor the suite, each with its line."""
    return [
        (frame, line)
        for frame, line in traceback.walk_tb(error.__traceback__)
        if frame.f_globals.get("__name__", "").partition(".")[0]
        not in INTERNAL_PACKAGES | sys.stdlib_module_names
    ]


def list_user_frames(error: BaseException) -> list[UserFrame]:
    """Return the user's frames, outermost first. A line of a recursion is listed once."""
    frames = list_outside_frames(error)
    own = [
        (frame, line)
        for frame, line in frames
        if not is_library_file(frame.f_code.co_filename)
        and not frame.f_locals.get("__tracebackhide__")
    ]
    # The source would show the arguments of a subprocess.
    has_processes = bool(subprocesses.find_processes(error))
    # The user's tests may be installed like a library.
    innermost_first = dict.fromkeys(
        _build_frame(frame, line, has_processes=has_processes)
        for frame, line in reversed(own or frames[-1:])
    )
    unique = list(innermost_first)[::-1]
    return unique if len(unique) <= _MAX_FRAMES else [unique[0], *unique[1 - _MAX_FRAMES :]]


def _build_frame(frame: FrameType, line: int, *, has_processes: bool) -> UserFrame:
    """Return the frame's location, function and redacted source."""
    code = frame.f_code
    source = ""
    if not (has_processes or subprocesses.starts_subprocess(frame)):
        source = sanitize_output_line(linecache.getline(code.co_filename, line).strip())
    location = format_location(frame, line)
    return UserFrame(location, code.co_name, shorten(source, _MAX_SOURCE_LENGTH))


def format_location(frame: FrameType, line: int) -> str:
    """Return `file:line`, relative to the working directory."""
    return f"{os.path.relpath(frame.f_code.co_filename)}:{line}"


def format_locations(frames: Sequence[UserFrame]) -> list[str]:
    """Return where an error was raised, and then each of the calls that led there."""
    callers = (f"called from {frame.location}" for frame in reversed(frames[:-1]))
    return [f"at {frames[-1].location}", *callers] if frames else []


def format_source(frames: Sequence[UserFrame]) -> Iterator[str]:
    """Yield a traceback in pytest's short style, for the console only."""
    for frame in frames:
        yield sanitize_output_line(f"  {frame.location}: in {frame.function}")
        if frame.source:
            yield f"      {frame.source}"


def remember_traceback(config: pytest.Config, key: str, error: BaseException | None) -> None:
    """Keep the frames of a test's error for the console, or forget those of an earlier round."""
    tracebacks = config.stash.setdefault(_TRACEBACKS, {})
    tracebacks.pop(key, None)
    if error is not None and (frames := list_user_frames(error)):
        tracebacks[key] = frames


def add_raising_source(config: pytest.Config, cards: Sequence[Card]) -> list[Card]:
    """Return copies of the cards for the console, with the source of each line that raised."""
    raising = [frames[-1] for frames in config.stash.get(_TRACEBACKS, {}).values()]
    sources = {frame.location: frame.source for frame in raising if frame.source}
    if not sources or config.option.tbstyle == "no":
        return list(cards)

    def add_source(row: str) -> str:
        match = _RAISING_ROW.fullmatch(row)
        return f"{match[1]}: {sources[match[2]]}" if match and match[2] in sources else row

    return [
        replace(card, rows={name: list(map(add_source, rows)) for name, rows in card.rows.items()})
        for card in cards
    ]


def format_requested_tracebacks(config: pytest.Config) -> Iterator[str]:
    """Yield the details of `-vv`, and the source of all frames if the command line asks for it.

    For the source, `addopts` does not count.
    """
    yield from console_details.format_details(config)
    option = config.option
    is_typed = any(word.startswith(("--tb", "--full")) for word in config.invocation_params.args)
    if not (is_typed and (option.tbstyle in _STYLES_WITH_SOURCE or option.fulltrace)):
        return
    keys_by_traceback: dict[tuple[UserFrame, ...], list[str]] = {}
    for key, frames in config.stash.get(_TRACEBACKS, {}).items():
        keys_by_traceback.setdefault(tuple(frames), []).append(key)
    for shared_frames, (key, *others) in keys_by_traceback.items():
        more = f" and {len(others)} more" if others else ""
        yield ""
        yield sanitize_output_line(f"traceback of {key}{more}")
        yield from format_source(shared_frames)
