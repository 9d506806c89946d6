"""The events of a roll. The cluster keeps them, and the state of the roll is derived from them."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime
from enum import StrEnum
from typing import Any, Final, Self


class RollKind(StrEnum):
    """What a roll does to each node. Every kind but the first is a kind of maintenance."""

    UPGRADE = "upgrade"
    RESTART = "restart"
    REBOOT = "reboot"
    CERTIFICATES = "certificates"
    ENCRYPTION_KEY = "encryption-key"
    REPLACE = "replace"

    @property
    def command(self) -> str:
        """Return the subcommand that runs a roll of this kind."""
        return "upgrade" if self is RollKind.UPGRADE else "maintenance"


MAINTENANCE_KINDS: Final = tuple(kind for kind in RollKind if kind is not RollKind.UPGRADE)
PARALLEL_KINDS: Final = (RollKind.UPGRADE, RollKind.RESTART, RollKind.REBOOT, RollKind.CERTIFICATES)
"""The kinds in which agents may go in batches."""


class RollSetting(StrEnum):
    """A key of `data["settings"]`, with which any event can change how its roll works."""

    PARALLEL = "parallel"
    CHECKS = "checks"
    NETWORK = "network"
    SKIPPED = "skipped"


class EventType(StrEnum):
    """What happened to a roll. The comments name the keys of the event's `data`."""

    OPENED = "opened"  # kind, target, order, drains, identity, baseline_sha256, accepted, facts
    BEFORE_PASSED = "before-passed"  # accepted, facts
    BEFORE_FAILED = "before-failed"  # reason
    RESERVED = "reserved"  # facts
    NODE_PASSED = "node-passed"  # facts
    NODE_FAILED = "node-failed"  # reason
    NODES_SKIPPED = "nodes-skipped"  # skipped, accepted
    NODES_ADDED = "nodes-added"  # versions, order
    VIOLATION = "violation"  # reason
    COMPLETED = "completed"  # facts
    ABANDONED = "abandoned"  # reason


_ORIGINAL_TYPES: Final = frozenset(
    {"opened", "before-passed", "before-failed", "reserved", "node-passed", "node-failed"}
    | {"violation", "completed", "abandoned"}
)
"""The types that every release with rolls knows. Never add one."""
_NEWER_RELEASE_SUFFIX: Final = " (needs a newer rke2-acceptance)"
"""Follows the stored type of an event that has settings or is not of an original type.

The first release with rolls ignores unknown keys, but refuses a roll with an unknown type and
prints that type. So it cannot continue a roll without its checks, skipped nodes or batches.
"""


class NewerRollError(ValueError):
    """An event was stored by a newer release, and uses something that this one does not know."""


@dataclass(frozen=True, slots=True)
class RollEvent:
    """One change to the state of a roll.

    Attributes:
        roll_id: The id of the roll, which is also a valid value for a label.
        at: When it happened, by the clock of the workstation that caused it. This is only for
            display; decisions use `occurred_at`.
        operator: Who caused it.
        run: The id of the run that caused it.
        node: The node that it concerns, if it concerns one.
        data: The details, which must be serializable as JSON and must contain no secret.
        converted_at: The time by the clock of the host that keeps the roll, converted to this
            workstation's clock. An event from a log or from an earlier release has none.
    """

    type: EventType
    roll_id: str
    at: datetime
    operator: str
    run: str
    node: str | None = None
    data: Mapping[str, Any] = field(default_factory=dict)
    converted_at: datetime | None = field(default=None, compare=False)

    @property
    def occurred_at(self) -> datetime:
        """Return when it happened by this workstation's clock, whichever workstation caused it."""
        return self.converted_at or self.at

    def to_json(self) -> dict[str, Any]:
        """Return the event as it is stored on the cluster and in the apply log."""
        is_original = self.type in _ORIGINAL_TYPES and not self.data.get("settings")
        return {
            "type": self.type.value + ("" if is_original else _NEWER_RELEASE_SUFFIX),
            "roll": self.roll_id,
            "at": self.at.isoformat(),
            "operator": self.operator,
            "run": self.run,
            "node": self.node,
            "data": dict(self.data),
        }

    @classmethod
    def from_json(cls, value: object) -> Self:
        """Read a stored event, or raise `ValueError` if it is malformed or too new."""
        match value:
            case {
                "type": str(event_type),
                "roll": str(roll_id),
                "at": str(at),
                "operator": str(operator),
                "run": str(run),
                "node": str() | None as node,
                "data": dict(data),
            }:
                time = datetime.fromisoformat(at).astimezone(UTC)
                return cls(_parse_type(event_type, data), roll_id, time, operator, run, node, data)
        raise ValueError("it is not an event of a roll")


def _parse_type(stored_type: str, data: Mapping[str, Any]) -> EventType:
    """Return the type of a stored event, unless this release would misread the event."""
    name = stored_type.removesuffix(_NEWER_RELEASE_SUFFIX)
    settings = data.get("settings", {})
    if not isinstance(settings, dict):
        raise ValueError("its settings are malformed")  # noqa: TRY004
    unknown = [key for key in settings if key not in tuple(RollSetting)]
    if name != stored_type and name not in tuple(EventType):
        unknown.append(name)
    if unknown:
        raise NewerRollError(", ".join(unknown))
    parallel = settings.get(RollSetting.PARALLEL, 1)
    if type(parallel) is not int or parallel < 1:
        raise ValueError("its number of parallel agents is malformed")
    return EventType(name)
