"""Tells a user's test from the suite, which cannot know what such a test sends or reads."""

import inspect
import re
import shlex
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Final

from rke2_acceptance.common.messages.random_words import hide_random_words

_PACKAGE: Final = __name__.partition(".")[0]
_RELAYS: Final = frozenset({"Observer.command_on", "ExecTarget.build_request"})
"""The suite's functions that put their caller's command into a request."""
_ASSIGNMENT: Final = re.compile(r"(?s)\w+=(?!.*(?:`|\$\{)).*")
_PROGRAM: Final = re.compile(r"(?:[\w./+-]*/)?([A-Za-z][\w.+-]{0,39})")
_WRAPPERS: Final = frozenset({"sudo", "runuser", "env", "export", "timeout", "sh", "bash"})
_WRAPPER_WORD: Final = re.compile(r"-[nEHi-]|\d+[smh]?|;|&&")

_is_user_test = [False]
"""A stack, because the suite's gates of a roll run a user's checks."""


@contextmanager
def running_test(*, is_users: bool) -> Iterator[None]:
    """Declare whose test runs during the block, in all threads."""
    _is_user_test.append(is_users)
    try:
        yield
    finally:
        _is_user_test.pop()


def is_user_test_running() -> bool:
    """Return whether the running code may be a user's test or fixture, or an edited gate."""
    return _is_user_test[-1]


def is_called_by_test() -> bool:
    """Return whether the module that calls this was itself called from outside this package."""
    frame = inspect.currentframe()
    while frame and frame.f_globals is globals():
        frame = frame.f_back
    caller = frame.f_globals if frame else None
    while frame and (frame.f_globals is caller or frame.f_code.co_qualname in _RELAYS):
        frame = frame.f_back
    module = frame.f_globals.get("__name__", "") if frame else ""
    return module.partition(".")[0] != _PACKAGE


def is_called_by_user() -> bool:
    """Do the same as `is_called_by_test`, but return False for the suite's released tests."""
    return is_user_test_running() and is_called_by_test()


def omit_arguments(command: str) -> str:
    """Return only the program of a command line, as `psql …` for `sudo PGPASSWORD=x psql -l`."""
    return f"{hide_random_words(find_program(command))} …"


def find_program(command: str) -> str:
    """Return the first program's name. If that is unclear, return the shell or wrapper."""
    program = "sh"
    words = shlex.shlex(command, posix=True, punctuation_chars=True)
    words.whitespace_split = True
    with suppress(ValueError):
        for word in words:
            if word == "-c" and program in {"sh", "bash"}:
                return find_program(next(words, ""))
            if word == "-u":
                next(words, "")
            elif not (_ASSIGNMENT.fullmatch(word) or _WRAPPER_WORD.fullmatch(word)):
                if not (match := _PROGRAM.fullmatch(word)):
                    break
                program = match[1]
                if program not in _WRAPPERS:
                    break
    return program
