"""Short forms for faults: one that only sets values, a parameter that has few choices."""

from collections.abc import Collection

from rke2_acceptance.lab.faults.registry import FaultError, fault
from rke2_acceptance.lab.model.world import World


def switch(part: str, name: str, summary: str, **values: object) -> None:
    """Register a fault without parameters, which sets attributes of that part of the world."""

    @fault(name, summary)
    def apply(world: World) -> None:
        for key, value in values.items():
            setattr(getattr(world, part), key, value)


def one_of(key: str, value: str, choices: Collection[str]) -> str:
    """The parameter's value; a FaultError if it is none of the choices."""
    if value not in choices:
        raise FaultError(f"`{key}` is one of {', '.join(choices)}, not `{value}`")
    return value
