"""The outcomes of a TCP connection attempt, independent of the tool that made it."""

from __future__ import annotations

from enum import StrEnum
from typing import Final


class TcpResult(StrEnum):
    """The outcome of a TCP connection attempt."""

    OPEN = "open"
    REFUSED = "refused"
    TIMED_OUT = "timed out"
    NO_ROUTE = "no route"
    UNREACHABLE = "unreachable"
    """The connection failed for an unknown reason."""


_RESULT_BY_ERROR_TEXT: Final = (
    ("connection refused", TcpResult.REFUSED),
    ("timed out", TcpResult.TIMED_OUT),
    ("ncat: timeout", TcpResult.TIMED_OUT),
    ("no route to host", TcpResult.NO_ROUTE),
    ("network is unreachable", TcpResult.NO_ROUTE),
    ("host is unreachable", TcpResult.NO_ROUTE),
    # A blackhole route gives "invalid argument". The prefixes distinguish it from a bad option.
    ("(tcp) failed: invalid argument", TcpResult.NO_ROUTE),
    ("connect: invalid argument", TcpResult.NO_ROUTE),
    ("ncat: invalid argument", TcpResult.NO_ROUTE),
)


def classify_connect_error(message: str) -> TcpResult | None:
    """Classify a connection error from bash, nc or sshd, or return None if it is unknown.

    The known texts are system error messages, so they are searched for anywhere in the message.
    """
    text = message.lower()
    return next(
        (outcome for error_text, outcome in _RESULT_BY_ERROR_TEXT if error_text in text), None
    )
