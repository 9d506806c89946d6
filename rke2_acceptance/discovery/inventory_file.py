"""Writes a discovered cluster as a new inventory file."""

from __future__ import annotations

import os
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from rke2_acceptance.discovery.nodes import reject_if_wrong_machine
from rke2_acceptance.inventory.cluster import StopMethod
from rke2_acceptance.inventory.installation import COMMAND_NAME
from rke2_acceptance.inventory.limits import Limits
from rke2_acceptance.inventory.loader import parse_inventory
from rke2_acceptance.inventory.parts import Part
from rke2_acceptance.inventory.schema.writer import render_inventory
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding
from rke2_acceptance.queries.requests import HostCommand
from rke2_acceptance.queries.results import require_success

if TYPE_CHECKING:
    from collections.abc import Mapping
    from pathlib import Path

    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.transport.remote_client import RemoteClient

_HEADER: Final = (
    f"An RKE2 cluster as `{COMMAND_NAME} init` found it. Edit this file when the cluster changes.",
    f"`{COMMAND_NAME} init --print-schema` prints a JSON Schema that describes every key.",
)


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
    cluster = replace(cluster, limits=Limits())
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
    parse_inventory(text, path)
    file = path.open("x", encoding="utf-8")
    try:
        with file:
            file.write(text)
    except BaseException:
        path.unlink()
        raise
