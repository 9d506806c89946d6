"""The replies of several hosts: one that cannot be read hides none of the others."""

from __future__ import annotations

from typing import TYPE_CHECKING, TypeVar

from rke2_acceptance.asking.answers import (
    Unknown,
    known,
    rc_and_why,
    succeeded,
    understood,
)
from rke2_acceptance.asking.findings import Finding
from rke2_acceptance.inventory.verdicts import Undecided

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.asking.requests import Answer, Output

T = TypeVar("T")


def readable(answer: Answer, parse: Callable[[str], T]) -> T | Unknown:
    """What a command that must succeed has printed, or why that is not known."""
    return known(lambda: understood(succeeded(answer), parse))


def reasons(*parts: object) -> list[str]:
    """Why those of them are unknown that are."""
    return [part.reason for part in parts if isinstance(part, Unknown)]


def unusable(output: Output, seen: str) -> Undecided:
    """For a reply that says neither yes nor no: how it ended, and the command to try by hand."""
    host, ended = output.request.host, f"ended with {rc_and_why(output)}"
    return Undecided(
        Finding(seen, where=host, rows=[ended], look=f"on {host}: {output.request.command}")
    )
