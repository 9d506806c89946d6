"""Helpers for parsers whose input contains secrets."""

from __future__ import annotations

from functools import wraps
from typing import TYPE_CHECKING, ParamSpec, TypeVar

from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.results import ParseError

if TYPE_CHECKING:
    from collections.abc import Callable

P = ParamSpec("P")
T = TypeVar("T")

_listeners: set[Callable[[str], object]] = set()


def add_secret_listener(listener: Callable[[str], object]) -> None:
    """Call the function with every secret that a parser finds from now on."""
    _listeners.add(listener)


def register_secret(secret: str) -> None:
    """Have the secret redacted wherever it appears, for example in a journal."""
    for listener in _listeners:
        listener(secret)


def without_traceback(parse: Callable[P, T]) -> Callable[P, T]:
    """Decorate a parser so that no exception carries its frames, whose variables pytest can print.

    An unexpected exception also loses its message, which may quote the input.
    """

    @wraps(parse)
    def guarded(*args: P.args, **kwargs: P.kwargs) -> T:
        failure: BaseException
        try:
            return parse(*args, **kwargs)
        except (InconclusiveError, ParseError, KeyboardInterrupt) as error:
            failure = error
        except Exception as error:
            failure = RuntimeError(f"{parse.__name__} raised {type(error).__name__}")
        del args, kwargs
        failure.__context__ = None
        raise failure.with_traceback(None) from None

    return guarded
