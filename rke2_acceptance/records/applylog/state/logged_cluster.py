"""What a run's first line says about its cluster.

`status`, `dod` and the reports need no inventory, because they read these fields of the last
`run-start` line. Only `parts` is always written.

- `parts`: The parts that the cluster has, including derived ones such as `agents`. In a log without
  this field, every gate applies.
- `healthy_scenarios`: The lab's scenarios that have `healthy: true`, which suggested commands keep
  after a failure.
- `unmeasurable`: The gates that need an attestation, because the inventory lacks the access to
  measure them.
- `adopting`: The gates that the run is to adopt as done. `status` reads this field of every run, to
  finish a stopped adoption.
- `refused`: For each drill that is not safe on the cluster, the reason.
- `left_out`: The selected gates that did not apply.
- `api_servers`: The API servers, if only some of the servers are.
- `discovered`: `true` if the run had no inventory. Such a run does not override the parts that an
  inventory gave, and stores no anchor on the cluster.
- `api_only`: `true` if the run had only a kubeconfig. It overrides no parts, stores no anchor and
  writes no `identity` line. Its checks have the fact `api_only`, the identity `api:UID`, and the
  fact `clock_offset` if the API's clock differs.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Self

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.procedures.model.procedure import ALL_PARTS
from rke2_acceptance.records.applylog.canonical_json import JSON
from rke2_acceptance.records.applylog.escaping import to_single_line
from rke2_acceptance.records.applylog.record import API_ONLY_FIELD, dict_or_empty, parse_name_set


@dataclass(frozen=True, slots=True)
class LoggedCluster:
    """The facts about a cluster that decide which gates apply to it.

    Attributes:
        part_names: Its parts, or None if the run did not log them, as earlier releases did not.
        refusals: For each drill that is not safe on it, the reason.
        api_servers: Its API servers, if only some of its servers are.
        is_discovered: Whether the run discovered it instead of reading an inventory.
        is_api_only: Whether the run had no SSH.
        has_own_gates: Whether its inventory has the key `gates`.
    """

    part_names: frozenset[str] | None = None
    refusals: Mapping[str, str] = field(default_factory=dict)
    api_servers: tuple[str, ...] = ()
    is_discovered: bool = False
    is_api_only: bool = False
    has_own_gates: bool = False

    @classmethod
    def from_fields(cls, fields: Mapping[str, JSON]) -> Self:
        """Read the fields of a `run-start` line, and ignore those that are malformed."""
        parts, refused = fields.get("parts"), dict_or_empty(fields.get("refused"))
        return cls(
            frozenset(parse_name_set(parts)) if isinstance(parts, list) else None,
            {gate: to_single_line(str(reason)) for gate, reason in refused.items()},
            tuple(sorted(parse_name_set(fields.get("api_servers")))),
            fields.get("discovered") is True,
            fields.get(API_ONLY_FIELD) is True,
            fields.get("own_gates") is True,
        )

    @property
    def parts(self) -> frozenset[Part]:
        """Return its parts. Without any in the log, every gate applies."""
        if self.part_names is None:
            return ALL_PARTS
        return frozenset(part for part in Part if part.value in self.part_names)

    @property
    def has_vip(self) -> bool:
        """Return whether its API endpoint is an address that moves between the servers."""
        return not self.parts.isdisjoint({Part.KEEPALIVED, Part.KUBE_VIP})
