"""Helpers for declaring faults and validating their parameters."""

from collections.abc import Collection

from rke2_acceptance.lab.faults.registry import FaultError, fault
from rke2_acceptance.lab.model.world import World


def register_simple_fault(world_attribute: str, name: str, summary: str, **values: object) -> None:
    """Register a parameterless fault that sets `values` on a part of the lab's state."""

    @fault(name, summary)
    def apply(world: World) -> None:
        for key, value in values.items():
            setattr(getattr(world, world_attribute), key, value)


def require_choice(parameter: str, value: str, choices: Collection[str]) -> str:
    """Return the value, or raise FaultError if it is not one of the choices."""
    if value not in choices:
        raise FaultError(f"`{parameter}` is one of {', '.join(choices)}, not `{value}`")
    return value
