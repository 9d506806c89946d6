"""The `Gate` of release 0.1, whose sixth field was `asks`."""

from __future__ import annotations

from typing import Any

from rke2_acceptance import gates


class _MatchesEveryGate(type):
    def __instancecheck__(cls, instance: object) -> bool:
        return isinstance(instance, gates.Gate)


class Gate(gates.Gate, metaclass=_MatchesEveryGate):
    """A gate that keeps its `asks`. The batch is now derived from the gate's test instead."""

    asks: tuple[str, ...] = ()

    def __init__(self, *args: Any, asks: tuple[str, ...] = (), **kwargs: Any) -> None:
        if len(args) > 5 and not isinstance(args[5], str):
            asks, args = args[5], (*args[:5], "", *args[6:])
        super().__init__(*args, **kwargs)
        object.__setattr__(self, "asks", asks)


def queries_of(gate: gates.Gate) -> tuple[str, ...]:
    """Return the cluster queries that the gate's test uses, as `fixture.method` strings."""
    # Importing these loads pytest, which a script that only builds a gate does not need.
    from rke2_acceptance.session import batch, observers  # noqa: PLC0415

    if gates.find_gate(gate.id) is None:
        return ()
    fixture_of = {observers.get_observer_class(name): name for name in observers.OBSERVERS}
    queries = batch._find_referenced_queries(batch.get_gate_test(gate.id))
    return tuple(f"{fixture_of[query.owner]}.{query.name}" for query in queries)
