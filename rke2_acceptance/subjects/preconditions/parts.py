"""What phase 0 sees has parts, each known or not by itself: how they are told."""

from __future__ import annotations

from typing import TYPE_CHECKING, TypeVar, cast

from rke2_acceptance.asking.answers import Unknown, excerpt, sure
from rke2_acceptance.asking.findings import Finding
from rke2_acceptance.asking.not_asked import NotAsked

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rke2_acceptance.asking.question import Observer
    from rke2_acceptance.inventory.cluster import Cluster

_T = TypeVar("_T")
_SHOWN = 5


def reasons(*parts: object) -> list[str]:
    """Why those of them that are unknown are so."""
    return [part.reason for part in parts if isinstance(part, Unknown)]


def first_few(lines: Sequence[str]) -> list[str]:
    """What a host listed, as the rows of a finding."""
    rest = len(lines) - _SHOWN
    return [*map(excerpt, lines[:_SHOWN]), *([f"and {rest} more"] if rest > 0 else [])]


def not_in_inventory(cluster: Cluster, what: str, keys: str) -> Finding:
    """Why nothing can be asked, and which keys mend that."""
    return Finding(f"the inventory does not say {what}", look=f"add {keys} to {cluster.source}")


def unasked(observer: Observer, _instead_of: type[_T], what: str, keys: str) -> _T:
    """Raise `Undecided` for keys that the inventory lacks; a plan goes on without them."""
    why = Unknown(not_in_inventory(observer.cluster, what, keys))
    return observer.learn(lambda: sure(why), cast("_T", NotAsked()))
