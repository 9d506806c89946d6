"""Registries of the API server's per-kind behaviour, which the controllers fill in."""

from collections import defaultdict
from collections.abc import Callable

from rke2_acceptance.lab.api.objects import KubeObject, ObjectStore
from rke2_acceptance.lab.model.world import World

ADMISSION_HOOKS: dict[str, list[Callable[[World, ObjectStore, KubeObject], None]]] = defaultdict(
    list
)
"""Functions by kind that set an object's defaults before it is stored, or raise `StatusError`."""
DELETION_BLOCKERS: dict[str, Callable[[World, ObjectStore, KubeObject], bool]] = {}
"""Functions by kind that return whether a deleted object stays until it is finalized."""


def admission_hook(
    *kinds: str,
) -> Callable[[Callable[[World, ObjectStore, KubeObject], None]], None]:
    """Return a decorator that registers an admission hook for these kinds.

    Hooks run on every new object in the order in which they were registered.
    """

    def register(function: Callable[[World, ObjectStore, KubeObject], None]) -> None:
        for kind in kinds:
            ADMISSION_HOOKS[kind].append(function)

    return register
