"""The replies of several hosts: one that cannot be read hides none of the others."""

from __future__ import annotations

from typing import TYPE_CHECKING, TypeVar

from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding
from rke2_acceptance.queries.results import (
    Unknown,
    format_exit_status,
    parse_stdout,
    require_success,
    value_or_unknown,
)

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.queries.requests import CommandResult, Result

T = TypeVar("T")


def parse_or_unknown(result: Result, parse: Callable[[str], T]) -> T | Unknown:
    """What a command that must succeed has printed, or why that is not known."""
    return value_or_unknown(lambda: parse_stdout(require_success(result), parse))


def list_unknown_reasons(*values: object) -> list[str]:
    """Why those of them are unknown that are."""
    return [part.reason for part in values if isinstance(part, Unknown)]


def unexpected_result_error(result: CommandResult, observed: str) -> InconclusiveError:
    """For a reply that says neither yes nor no: how it ended, and the command to try by hand."""
    host, ended = result.request.host, f"ended with {format_exit_status(result)}"
    return InconclusiveError(
        Finding(observed, where=host, details=[ended], hint=f"on {host}: {result.request.command}")
    )
