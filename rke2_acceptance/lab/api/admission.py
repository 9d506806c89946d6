"""What the API itself does for each kind; whoever plays its controller registers it here."""

from collections import defaultdict
from collections.abc import Callable

from rke2_acceptance.lab.api.objects import KubeObject, ObjectStore
from rke2_acceptance.lab.model.world import World

ADMISSION_HOOKS: dict[str, list[Callable[[World, ObjectStore, KubeObject], None]]] = defaultdict(
    list
)
"""They fill in an object before it is stored, or raise `StatusError`."""
DELETION_BLOCKERS: dict[str, Callable[[World, ObjectStore, KubeObject], bool]] = {}
"""Whether a deleted object stays until a controller calls `writes.finish`."""


def admission_hook(
    *kinds: str,
) -> Callable[[Callable[[World, ObjectStore, KubeObject], None]], None]:
    """Register: it sees every new object of these kinds, after those registered before it."""

    def register(function: Callable[[World, ObjectStore, KubeObject], None]) -> None:
        for kind in kinds:
            ADMISSION_HOOKS[kind].append(function)

    return register
