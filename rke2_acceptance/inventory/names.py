"""The names of hosts as people say them."""

from collections.abc import Collection


def full_name(name: str, names: Collection[str]) -> str:
    """`ops01` for `wetopi-ops01`, as the runbook says it, where only one host ends so."""
    ending = [each for each in names if each.endswith(f"-{name}")]
    return ending[0] if name not in names and len(ending) == 1 else name
