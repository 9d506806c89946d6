"""Attributes that the results of the Ceph fixtures had in earlier releases."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from rke2_acceptance.components.ceph.csi.class_secrets import SecretUse
    from rke2_acceptance.components.ceph.csi.config_files import CsiConfigFile
    from rke2_acceptance.components.ceph.network.nftables import Rule, Ruleset
    from rke2_acceptance.components.ceph.tofu_plan import Change, Resource


@dataclass(frozen=True, slots=True)
class Chain:
    """An nftables chain together with its rules."""

    family: str
    table: str
    name: str
    kind: str
    hook: str
    priority: int
    policy: str
    rules: tuple[Rule, ...]

    def __str__(self) -> str:
        return f"{self.family} {self.table} {self.name}"


def chains(ruleset: Ruleset) -> tuple[Chain, ...]:
    """Return the chains of all nftables tables, each with its rules."""
    return tuple(
        Chain(
            *key, name, chain.type, chain.hook, chain.prio, chain.policy, tuple(table.rules[name])
        )
        for key, table in ruleset.tables.items()
        for name, chain in table.chains.items()
    )


def get_chain(ruleset: Ruleset, family: str, table: str, name: str) -> Chain | None:
    """Return the nftables chain with that family, table and name, or None."""
    by_name = {(chain.family, chain.table, chain.name): chain for chain in chains(ruleset)}
    return by_name.get((family, table, name))


def sets(ruleset: Ruleset) -> dict[tuple[str, str, str], tuple[Any, ...]]:
    """Return the elements of each nftables set, by family, table and name."""
    return {
        (*key, name.removeprefix("@")): elements
        for key, table in ruleset.tables.items()
        for name, elements in table.sets.items()
    }


def maps(ruleset: Ruleset) -> dict[tuple[str, str, str], tuple[tuple[Any, Any], ...]]:
    """Return the key and value pairs of each nftables map, by family, table and name."""
    return {
        (*key, name.removeprefix("@")): tuple(pairs)
        for key, table in ruleset.tables.items()
        for name, pairs in table.maps.items()
    }


def unknown_values(change: Change) -> Any:
    """Return the attributes of an OpenTofu change that are known only after the apply."""
    return {} if change.after_unknown is None else change.after_unknown


def is_imported(resource: Resource) -> bool:
    """Return whether the OpenTofu plan imports the resource."""
    return resource.change.importing is not None


def secrets_by_class(file: CsiConfigFile) -> tuple[tuple[str, tuple[SecretUse, ...]], ...]:
    """Return the name of each StorageClass in a file, with the Secrets that it uses."""
    return tuple((settings.name, settings.secrets) for settings in file.classes)
