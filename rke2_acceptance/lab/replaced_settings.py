"""Says which versions and limits of a simulated inventory the lab has replaced with its own."""

from collections.abc import Iterator
from pathlib import Path

from rke2_acceptance.cluster.inventory.cluster import Cluster
from rke2_acceptance.cluster.inventory.limits import Limits
from rke2_acceptance.common.messages.text import sanitize
from rke2_acceptance.common.workstation.yaml_loader import load_yaml

_MAX_VERSION_LENGTH = 60
_UPGRADED_VERSIONS = ("rke2", "kubernetes", "etcd")


def describe_replaced_settings(
    source: Cluster, lab_inventory: Path, *, is_upgraded: bool
) -> Iterator[str]:
    """Yield a note about the replaced versions and one about the replaced limits, if there are any.

    A limit that has its default value is not listed, because the user has not chosen it. Neither
    are the versions that the user has changed by rehearsing an upgrade.
    """
    simulated = load_yaml(lab_inventory.read_bytes())
    versions = []
    for name, stated in source.versions.items():
        used = simulated.get("versions", {}).get(name, "none")
        is_replaced = used.removeprefix("v") != stated.removeprefix("v")
        if is_replaced and not (is_upgraded and name in _UPGRADED_VERSIONS):
            versions.append(f"{sanitize(f'{name} {stated}', _MAX_VERSION_LENGTH)} with {used}")
    if versions:
        yield f"lab: replaced these versions of {source.source.name}: {', '.join(versions)}."

    defaults = Limits()
    limits = []
    for name, used in simulated["limits"].items():
        chosen = getattr(source.limits, name)
        if chosen not in {used, getattr(defaults, name)}:
            limits.append(f"{name} {chosen:g} with {used:g}")
    if limits:
        yield (
            f"lab: replaced these limits of {source.source.name}: {', '.join(limits)}. "
            "To rehearse with your value, use a scenario with the fault `limit`."
        )
