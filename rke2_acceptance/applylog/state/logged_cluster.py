"""What a `run-start` line says about the cluster, so that the log needs no inventory to be read."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Self

from rke2_acceptance.applylog.escaping import to_single_line
from rke2_acceptance.applylog.record import dict_or_empty, parse_name_set
from rke2_acceptance.inventory.parts import Part
from rke2_acceptance.procedure.procedure import ALL_PARTS

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rke2_acceptance.applylog.canonical_json import JSON


@dataclass(frozen=True, slots=True)
class LoggedCluster:
    """The facts about a cluster that decide which gates apply to it.

    Attributes:
        part_names: Its parts, or None if the run did not log them, as earlier releases did not.
        refusals: For each drill that is not safe on it, the reason.
        api_servers: Its API servers, if only some of its servers are.
        is_discovered: Whether the run discovered it instead of reading an inventory.
    """

    part_names: frozenset[str] | None = None
    refusals: Mapping[str, str] = field(default_factory=dict)
    api_servers: tuple[str, ...] = ()
    is_discovered: bool = False

    @classmethod
    def from_fields(cls, fields: Mapping[str, JSON]) -> Self:
        """Read the fields of a `run-start` line, and ignore those that are malformed."""
        parts, refused = fields.get("parts"), dict_or_empty(fields.get("refused"))
        return cls(
            frozenset(parse_name_set(parts)) if isinstance(parts, list) else None,
            {gate: to_single_line(str(reason)) for gate, reason in refused.items()},
            tuple(sorted(parse_name_set(fields.get("api_servers")))),
            fields.get("discovered") is True,
        )

    @property
    def parts(self) -> frozenset[Part]:
        """Return its parts. Without any in the log, every gate applies, as it used to."""
        if self.part_names is None:
            return ALL_PARTS
        return frozenset(part for part in Part if part.value in self.part_names)

    @property
    def has_vip(self) -> bool:
        """Return whether its API endpoint is an address that moves between the servers."""
        return not self.parts.isdisjoint({Part.KEEPALIVED, Part.KUBE_VIP})
