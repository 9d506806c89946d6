"""What the examination of a failed node has found, and its form in the log."""

from collections.abc import Iterable
from contextlib import suppress
from typing import Final

import msgspec

from rke2_acceptance.applylog.record import GateRecord, list_or_empty

EXPLANATIONS: Final = "explanations"
"""The key in the `facts` of a gate or a check that holds its explanations."""


class Explanation(msgspec.Struct, frozen=True, omit_defaults=True):
    """Why one node has failed, as far as that is known. It is no part of any verdict.

    Attributes:
        node: The node's name.
        logged: The decisive lines of its logs, each after the name of its log.
        examined: What else was observed, and what could not be examined.
        suspect: The cause that these observations suggest, if they suggest one.
        diagnose: The commands that show the evidence.
        fix: The repair for the suspected cause.
        is_conclusive: Whether a quoted line is a known cause or the reason for an exit.
        findings: The ids of the health findings that it explains.
    """

    node: str
    logged: tuple[str, ...] = ()
    examined: tuple[str, ...] = ()
    suspect: str = ""
    diagnose: tuple[str, ...] = ()
    fix: tuple[str, ...] = ()
    is_conclusive: bool = False
    findings: tuple[str, ...] = ()


def get_explanations(records: Iterable[GateRecord]) -> list[Explanation]:
    """Return the explanations in these records, except those of an unknown form."""
    explanations = []
    for record in records:
        for row in list_or_empty(record.facts.get(EXPLANATIONS)):
            with suppress(msgspec.ValidationError):
                explanations.append(msgspec.convert(row, Explanation))
    return explanations
