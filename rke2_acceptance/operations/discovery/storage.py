"""Stores a discovered cluster: as a new inventory, or in its reports for the next run.

Remembering it keeps the cluster's name stable, shows what has gone since, and lets the nodes be
checked while the API is down.
"""

import hashlib
import os
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Final

import msgspec

from rke2_acceptance.cluster.inventory.cluster import StopMethod
from rke2_acceptance.cluster.inventory.limits import Limits
from rke2_acceptance.cluster.inventory.loader import InventoryError, parse_inventory
from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.inventory.schema.writer import render_inventory
from rke2_acceptance.cluster.queries.findings import Finding, Fix
from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.cluster.queries.results import require_success
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.workstation.installation import COMMAND_NAME
from rke2_acceptance.operations.discovery.nodes import UNKNOWN_MACHINE_ID, reject_if_wrong_machine
from rke2_acceptance.operations.health.detection import WORKLOAD_PARTS
from rke2_acceptance.records.applylog.errors import LedgerError
from rke2_acceptance.records.applylog.private_directory import PrivateDirectory
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.transport.remote_client import RemoteClient
lazy from rke2_acceptance.operations.discovery.discover import Discovery
lazy from rke2_acceptance.operations.discovery.hosts import HostFacts

_HEADER: Final = (
    f"An RKE2 cluster as `{COMMAND_NAME} init` found it. Edit this file when the cluster changes.",
    f"`{COMMAND_NAME} init --print-schema` prints a JSON Schema that describes every key.",
)

_FILE_NAME: Final = "discovered.json"
_UID_LENGTH: Final = 8


def find_obstacle(path: Path) -> str | None:
    """Return why the file cannot be created, or None if nothing is known to prevent it."""
    if os.path.lexists(path):
        return f"{path} already exists, and init never overwrites a file. Name another one."
    if not os.path.isdir(path.parent):  # noqa: PTH112 (`Path.is_dir` raises some errors)
        return f"{path} cannot be created, because {path.parent} is not a directory."
    if not os.access(path.parent, os.W_OK | os.X_OK):
        return f"{path} cannot be created, because you may not write to {path.parent}."
    return None


def verify_nodes(cluster: Cluster, client: RemoteClient) -> tuple[Cluster, dict[str, Finding]]:
    """Try sudo on every node, which makes the transport compare its CA with the cluster's.

    Returns:
        The cluster with the route that has worked for each node, and the problem of each node that
        could not be verified. Such a node keeps its machine ID, so that later runs verify it.
    """
    requests = [
        HostCommand(node.name, "sudo -n true", cluster.limits.command) for node in cluster.nodes
    ]
    results, nodes, problems = client.send(requests), [], {}
    for node, request in zip(cluster.nodes, requests, strict=True):
        try:
            require_success(results[request])
        except InconclusiveError as error:
            problems[node.name] = Finding(str(error))
            nodes.append(reject_if_wrong_machine(node, str(error)))
        else:
            nodes.append(replace(node, login=client.bastion.get_login(node.name), machine_id=None))
    return replace(cluster, nodes=tuple(nodes)), problems


def write_inventory(cluster: Cluster, problems: Mapping[str, Finding], path: Path) -> None:
    """Create the inventory file, either completely or not at all.

    Raises:
        InventoryError: The cluster cannot be expressed as a valid inventory.
        OSError: The file exists by now, or cannot be written.
    """
    if cluster.has(Part.SEVERAL_SERVERS):
        cluster = replace(cluster, stop_method=StopMethod.KILLALL)
    comments = {
        node.name: f"This node could not be verified: {problems[node.name].observed}"
        for node in cluster.nodes
        if node.name in problems and not node.unreachable_reason
    }
    header = list(_HEADER)
    if cluster.endpoint_error:
        header.append(f"An endpoint was left out: {Finding(cluster.endpoint_error).observed}.")
    text = render_inventory(cluster, header=header, node_comments=comments)
    create_inventory_file(text, path)


def create_inventory_file(text: str, path: Path) -> None:
    """Validate the text and write it to a new file. This raises like `write_inventory`."""
    parse_inventory(text, path)
    file = path.open("x", encoding="utf-8")
    try:
        with file:
            file.write(text)
    except BaseException:
        path.unlink()
        raise


class _Memory(msgspec.Struct, frozen=True):
    """The content of the file.

    Attributes:
        seen: Every node and part that a run has seen, as `node NAME` or `part NAME`.
        inventories: The latest inventory for each login through which the cluster was discovered.
        autoscaled: The names of the agents that an autoscaler may remove.
        api_urls: The servers in the kubeconfigs that have led to the cluster.
    """

    seen: tuple[str, ...] = ()
    inventories: dict[str, str] = {}
    autoscaled: tuple[str, ...] = ()
    api_urls: tuple[str, ...] = ()


def get_cluster_name(discovery: Discovery, reports: Path) -> str:
    """Return the cluster's name, which is that of its first login and the start of its UID.

    The name stays when another server is used, and changes when an alias leads to another cluster.
    If a kubeconfig's user may not read the UID, the server's URL identifies the cluster instead.
    """
    suffix = discovery.uid[:_UID_LENGTH]
    if not suffix and (login := discovery.cluster.api_login):
        if name := recall_name(discovery.cluster, reports):
            return name
        suffix = hashlib.sha256(login.server.encode()).hexdigest()[:_UID_LENGTH]
    earlier = sorted(reports.glob(f"*-{suffix}/{_FILE_NAME}"))
    # A restore that began while the API was down has a log, but no stored discovery.
    earlier += sorted(reports.glob(f"*-{suffix}/restore"))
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
        scaled_down = [node for node in memory.autoscaled if f"node {node}" in missing]
        missing = [entry for entry in missing if entry.removeprefix("node ") not in scaled_down]
        autoscaled = discovery.autoscaled.union(
            memory.autoscaled if cluster.discovery_errors else ()
        )
        key = _get_login_key(cluster)
        if discovery.unverified and key in memory.inventories:
            with suppress(InventoryError):
                inventory = _keep_known_nodes(
                    cluster, discovery.unverified, memory.inventories[key]
                )
        inventories = dict(memory.inventories)
        api_urls = set(memory.api_urls)
        if cluster.api_login:
            api_urls.add(cluster.api_login.server)
        elif not cluster.discovery_errors:
            # The latest one is stored last.
            inventories.pop(key, None)
            inventories[key] = inventory
        updated = _Memory(
            (*present, *missing), inventories, tuple(sorted(autoscaled)), tuple(sorted(api_urls))
        )
        directory.replace(_FILE_NAME, msgspec.json.encode(updated))
    except (OSError, LedgerError, msgspec.DecodeError) as error:
        problem = Finding(
            "the cluster could not be compared with earlier runs",
            details=[f"{cluster.source}: {error}"],
            hint=Fix(f"if {cluster.source} is damaged, delete it"),
        )
        return replace(cluster, discovery_errors=(*cluster.discovery_errors, problem))
    # A part that could not be looked for is not known to be gone.
    detectable = WORKLOAD_PARTS if cluster.is_api_only else tuple(Part)
    searched = () if cluster.discovery_errors else detectable
    searched_entries = {f"part {part.value}" for part in searched}
    vanished = [
        entry for entry in missing if entry.startswith("node ") or entry in searched_entries
    ]
    vanished += (f"autoscaled {node}" for node in scaled_down)
    return replace(cluster, vanished=tuple(vanished))


def _keep_known_nodes(cluster: Cluster, unverified: Collection[str], stored: str) -> str:
    """Return the cluster's inventory, with the stored description of each unverified node.

    Raises:
        InventoryError: The stored inventory is invalid, or its nodes no longer fit the cluster.
    """
    known = {
        node.name: node
        for node in parse_inventory(stored, cluster.source).nodes
        if node.name in unverified
    }
    nodes = tuple(
        known[node.name]
        if node.name in known and node.machine_id in {None, known[node.name].machine_id}
        else node
        for node in cluster.nodes
    )
    inventory = render_inventory(replace(cluster, nodes=nodes, limits=Limits()))
    parse_inventory(inventory, cluster.source)
    return inventory


def recall(seed: Cluster, reports: Path) -> Cluster | None:
    """Return the cluster that the seed's login has led to most recently, or None."""
    return next(_list_remembered(reports, _get_login_key(seed)), None)


def recall_name(seed: Cluster, reports: Path) -> str | None:
    """Return the name of the cluster that the seed's kubeconfig has led to most recently."""
    assert seed.api_login is not None
    for path, memory in _list_memories(reports):
        if seed.api_login.server in memory.api_urls:
            return path.parent.name
    return None


def recall_by_server(seed: Cluster, facts: HostFacts, reports: Path) -> tuple[Cluster, Node] | None:
    """Return the latest cluster in which this host is a server, and its node, or None.

    Clones of one image share a machine ID, so the address must match too.
    """
    for cluster in _list_remembered(reports):
        for node in cluster.control_planes:
            is_host = node.machine_id == facts.machine_id and str(node.address) in facts.addresses
            if is_host and cluster.rehearsal == seed.rehearsal:
                return cluster, node
    return None


def combine(drafted: Cluster, remembered: Cluster | None) -> Cluster:
    """Return the remembered cluster, or if that is outdated, the draft with what it adds."""
    if remembered is None:
        return drafted
    known = {(node.name, node.address): node for node in remembered.nodes}
    nodes = []
    for node in drafted.nodes:
        earlier = known.get((node.name, node.address))
        is_same = earlier and node.machine_id in {earlier.machine_id, UNKNOWN_MACHINE_ID}
        nodes.append(earlier if earlier and is_same else node)
    if set(nodes) <= set(remembered.nodes):
        return remembered
    taken = {value for node in nodes for value in (node.name, node.address)}
    nodes += [node for identity, node in known.items() if taken.isdisjoint(identity)]
    return replace(drafted, nodes=tuple(nodes), network=remembered.network, parts=remembered.parts)


def _list_memories(reports: Path) -> list[tuple[Path, _Memory]]:
    """Return the file of each discovered cluster with its content, beginning with the latest."""
    stored = []
    for path in reports.glob(f"*/{_FILE_NAME}"):
        with suppress(OSError, LedgerError, msgspec.DecodeError):
            stored.append((path.stat().st_mtime, path, _read(PrivateDirectory(path.parent))))
    return [(path, memory) for _, path, memory in sorted(stored, reverse=True)]


def _list_remembered(reports: Path, login_key: str = "") -> Iterator[Cluster]:
    """Yield the stored clusters of one login or of all, beginning with the latest."""
    for path, memory in _list_memories(reports):
        for key, text in reversed(memory.inventories.items()):
            if login_key in {"", key}:
                with suppress(InventoryError):
                    cluster = parse_inventory(text, path)
                    yield replace(cluster, name=path.parent.name, discovered=True)


def _read(directory: PrivateDirectory) -> _Memory:
    """Return what the directory's file holds, or an empty memory if there is no file."""
    content = directory.read(_FILE_NAME)
    return _Memory() if content is None else msgspec.json.decode(content, type=_Memory)


def _get_login_key(cluster: Cluster) -> str:
    """Return the login server's alias together with the configuration that defines it."""
    where = "lab" if cluster.rehearsal else cluster.ssh_config or "~/.ssh/config"
    return f"{cluster.node(cluster.admin_host).login.alias} in {where}"
