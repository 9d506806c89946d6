"""What an attempt to open a TCP connection met, whoever made it and whatever tool told of it."""

from __future__ import annotations

from enum import StrEnum
from typing import Final


class TcpResult(StrEnum):
    """What came of one connection attempt."""

    OPEN = "open"
    REFUSED = "refused"
    TIMED_OUT = "timed out"
    NO_ROUTE = "no route"
    UNREACHABLE = "unreachable"
    """It is not open, and nobody says why."""


_RESULT_BY_ERROR_TEXT: Final = (
    ("connection refused", TcpResult.REFUSED),
    ("timed out", TcpResult.TIMED_OUT),
    ("ncat: timeout", TcpResult.TIMED_OUT),
    ("no route to host", TcpResult.NO_ROUTE),
    ("network is unreachable", TcpResult.NO_ROUTE),
    ("host is unreachable", TcpResult.NO_ROUTE),
    # A route that is a black hole; the same words may speak of an option.
    ("(tcp) failed: invalid argument", TcpResult.NO_ROUTE),
    ("connect: invalid argument", TcpResult.NO_ROUTE),
    ("ncat: invalid argument", TcpResult.NO_ROUTE),
)


def classify_connect_error(message: str) -> TcpResult | None:
    """How a door is closed, in the words of bash, of each nc and of sshd; None if they don't say.

    These are errors of the system, so they are found inside a program's sentence.
    """
    text = message.lower()
    return next((door for part, door in _RESULT_BY_ERROR_TEXT if part in text), None)
