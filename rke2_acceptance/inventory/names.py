"""The names of hosts as people say them."""

from collections.abc import Collection


def expand_host_name(name: str, host_names: Collection[str]) -> str:
    """`ops01` for `wetopi-ops01`, as the runbook says it, where only one host ends so."""
    ending = [each for each in host_names if each.endswith(f"-{name}")]
    return ending[0] if name not in host_names and len(ending) == 1 else name
