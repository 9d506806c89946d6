"""Expansion of abbreviated host names."""

from collections.abc import Collection


def expand_host_name(name: str, host_names: Collection[str]) -> str:
    """Expand a short name such as `ops01` to `wetopi-ops01` if exactly one host matches.

    The runbook uses such short names. Any other name is returned unchanged.
    """
    matches = [host_name for host_name in host_names if host_name.endswith(f"-{name}")]
    return matches[0] if name not in host_names and len(matches) == 1 else name
