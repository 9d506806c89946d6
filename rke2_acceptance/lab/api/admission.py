"""What the API itself does for each kind; whoever plays its controller registers it here."""

from collections import defaultdict
from collections.abc import Callable

from rke2_acceptance.lab.api.objects import Object, Store
from rke2_acceptance.lab.model.world import World

ADMITS: dict[str, list[Callable[[World, Store, Object], None]]] = defaultdict(list)
"""They fill in an object before it is stored, or raise `StatusError`."""
LINGERS: dict[str, Callable[[World, Store, Object], bool]] = {}
"""Whether a deleted object stays until a controller calls `writes.finish`."""


def admits(*kinds: str) -> Callable[[Callable[[World, Store, Object], None]], None]:
    """Register: it sees every new object of these kinds, after those registered before it."""

    def register(function: Callable[[World, Store, Object], None]) -> None:
        for kind in kinds:
            ADMITS[kind].append(function)

    return register
