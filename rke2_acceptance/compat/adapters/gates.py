"""The `Gate` of release 0.1, whose sixth field was `asks`."""

from __future__ import annotations

from typing import Any

from rke2_acceptance import gates


class _MatchesEveryGate(type):
    def __instancecheck__(cls, instance: object) -> bool:
        return isinstance(instance, gates.Gate)


class Gate(gates.Gate, metaclass=_MatchesEveryGate):
    """A gate that keeps its `asks`. The batch is built from `queries` instead."""

    asks: tuple[str, ...] = ()

    def __init__(self, *args: Any, asks: tuple[str, ...] = (), **kwargs: Any) -> None:
        if len(args) > 5 and not isinstance(args[5], str):
            asks, args = args[5], (*args[:5], "", *args[6:])
        super().__init__(*args, **kwargs)
        object.__setattr__(self, "asks", asks)
