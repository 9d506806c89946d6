"""The bounds of limits, above all that an undo timer must outlast the fault of its drill."""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any, Final, NamedTuple

from rke2_acceptance.cluster.inventory.limits import Limits


class _FaultDuration(NamedTuple):
    """The limits whose sum an undo timer must exceed, and further ones that it should exceed."""

    required: tuple[str, ...]
    advised: tuple[str, ...] = ()


_FAULT_DURATIONS: Final = {
    "undo_failover": _FaultDuration(("vip_failover",)),
    "undo_outage": _FaultDuration(("outage_watch",), ("server_stop", "outage_lease")),
    "undo_drain": _FaultDuration(("drain", "replicas_back")),
}
_UNDO_MARGIN: Final = 1.5
"""Leaves time for the commands and queries between a drill's waits."""
_MAX_NETWORK_PARALLEL: Final = 48


def build_limits(stated: Mapping[str, Any]) -> Limits:
    """Return an inventory's limits. An undo limit that it does not state grows to fit its drill."""
    limits = Limits(**stated)
    grown: dict[str, Any] = {
        key: max(getattr(limits, key), _UNDO_MARGIN * _add_up(limits, required + advised))
        for key, (required, advised) in _FAULT_DURATIONS.items()
        if key not in stated
    }
    return replace(limits, **grown)


def find_undo_refusal(limits: Limits, key: str) -> str | None:
    """Return why the undo limit with this key is too short for its drill, or None if it is not."""
    return _describe_short_undo(limits, key, _FAULT_DURATIONS[key].required)


def list_limit_warnings(limits: Limits) -> Iterator[str]:
    """Yield a message for each limit that is outside its bounds."""
    for key, (required, advised) in _FAULT_DURATIONS.items():
        if message := _describe_short_undo(limits, key, required + advised):
            yield message
    if limits.network_parallel > _MAX_NETWORK_PARALLEL:
        yield (
            f"limits.network_parallel is {limits.network_parallel}, but the maximum is "
            f"{_MAX_NETWORK_PARALLEL}; lower it, or remove it"
        )


def _describe_short_undo(limits: Limits, key: str, waits: tuple[str, ...]) -> str | None:
    """Return a message unless the undo limit exceeds the sum of these waits."""
    seconds = getattr(limits, key)
    needed = _add_up(limits, waits)
    if seconds > needed:
        return None
    return (
        f"limits.{key} is {seconds:g} s, so the undo timer could fire during its drill, which "
        f"waits up to {needed:g} s ({' + '.join(waits)}); raise that limit, or remove it"
    )


def _add_up(limits: Limits, keys: tuple[str, ...]) -> float:
    """Return the sum of these limits."""
    return sum(float(getattr(limits, key)) for key in keys)
