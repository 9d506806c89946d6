"""Remembers a discovered cluster in its directory of reports, from one run to the next.

That keeps the cluster's name stable, shows what has gone since, and lets the nodes be checked while
the API is down.
"""

from __future__ import annotations

import hashlib
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING, Final

import msgspec

from rke2_acceptance.applylog.errors import LedgerError
from rke2_acceptance.applylog.private_directory import PrivateDirectory
from rke2_acceptance.inventory.limits import Limits
from rke2_acceptance.inventory.loader import InventoryError, parse_inventory
from rke2_acceptance.inventory.schema.writer import render_inventory
from rke2_acceptance.queries.findings import Finding, Fix

if TYPE_CHECKING:
    from collections.abc import Collection
    from pathlib import Path

    from rke2_acceptance.discovery.discover import Discovery
    from rke2_acceptance.inventory.cluster import Cluster

_FILE_NAME: Final = "discovered.json"
_UID_LENGTH: Final = 8


class _Memory(msgspec.Struct, frozen=True):
    """The content of the file.

    Attributes:
        seen: Every node and part that a run has seen, as `node NAME` or `part NAME`.
        inventories: The latest inventory for each login through which the cluster was discovered.
    """

    seen: tuple[str, ...] = ()
    inventories: dict[str, str] = {}


def get_cluster_name(discovery: Discovery, reports: Path) -> str:
    """Return the cluster's name, which is that of its first login and the start of its UID.

    The name stays when another server is used, and changes when an alias leads to another cluster.
    """
    suffix = discovery.uid[:_UID_LENGTH]
    earlier = sorted(reports.glob(f"*-{suffix}/{_FILE_NAME}"))
    return earlier[0].parent.name if earlier else f"{discovery.cluster.name}-{suffix}"


def remember(discovery: Discovery, reports: Path, forget: Collection[str]) -> Cluster:
    """Record the discovery, and return the cluster with its name and with what has vanished.

    Args:
        discovery: The result of this run.
        reports: The directory that holds the reports of all clusters.
        forget: The names of the nodes and parts whose removal the operator has accepted.
    """
    name = get_cluster_name(discovery, reports)
    directory = PrivateDirectory(reports / name)
    cluster = replace(discovery.cluster, name=name, source=directory.path / _FILE_NAME)
    inventory = render_inventory(replace(cluster, limits=Limits()))
    cluster = replace(cluster, sha256=hashlib.sha256(inventory.encode()).hexdigest())
    present = [f"node {node.name}" for node in cluster.nodes]
    if not cluster.discovery_errors:
        present += (f"part {part.value}" for part in sorted(cluster.parts))
    try:
        directory.prepare(scan=False)
        memory = _read(directory)
        missing = [
            entry
            for entry in memory.seen
            if entry not in present and entry.partition(" ")[2] not in forget
        ]
        inventories = {} if cluster.discovery_errors else {_get_login_key(cluster): inventory}
        updated = _Memory((*present, *missing), memory.inventories | inventories)
        directory.replace(_FILE_NAME, msgspec.json.encode(updated))
    except (OSError, LedgerError, msgspec.DecodeError) as error:
        problem = Finding(
            "the cluster could not be compared with earlier runs",
            details=[f"{cluster.source}: {error}"],
            hint=Fix(f"if {cluster.source} is damaged, delete it"),
        )
        return replace(cluster, discovery_errors=(*cluster.discovery_errors, problem))
    # A part that could not be looked for is not known to be gone.
    vanished = (
        entry for entry in missing if entry.startswith("node ") or not cluster.discovery_errors
    )
    return replace(cluster, vanished=tuple(vanished))


def recall(seed: Cluster, reports: Path) -> Cluster | None:
    """Return the cluster that the seed's login has led to most recently, or None."""
    candidates = []
    for path in reports.glob(f"*/{_FILE_NAME}"):
        with suppress(OSError, LedgerError, msgspec.DecodeError, InventoryError):
            if text := _read(PrivateDirectory(path.parent)).inventories.get(_get_login_key(seed)):
                cluster = replace(parse_inventory(text, path), discovered=True)
                candidates.append((path.stat().st_mtime, replace(cluster, name=path.parent.name)))
    return max(candidates, key=lambda candidate: candidate[0])[1] if candidates else None


def _read(directory: PrivateDirectory) -> _Memory:
    """Return what the directory's file holds, or an empty memory if there is no file."""
    content = directory.read(_FILE_NAME)
    return _Memory() if content is None else msgspec.json.decode(content, type=_Memory)


def _get_login_key(cluster: Cluster) -> str:
    """Return the login server's alias together with the configuration that defines it."""
    where = "lab" if cluster.rehearsal else cluster.ssh_config or "~/.ssh/config"
    return f"{cluster.node(cluster.admin_host).login.alias} in {where}"
