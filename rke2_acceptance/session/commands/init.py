"""`--write-inventory`, which saves a discovered cluster. It runs no gate and writes no log."""

from __future__ import annotations

import shlex
from pathlib import Path
from typing import TYPE_CHECKING

from rke2_acceptance.discovery import inventory_file
from rke2_acceptance.inventory.installation import COMMAND_NAME
from rke2_acceptance.inventory.loader import InventoryError
from rke2_acceptance.inventory.text import format_count
from rke2_acceptance.session.discovering import print_line, print_problems
from rke2_acceptance.session.state import CLIENT, CLUSTER

if TYPE_CHECKING:
    import pytest

    from rke2_acceptance.inventory.cluster import Cluster


def run_init_command(config: pytest.Config) -> bool:
    """Write the inventory, and return whether it describes every node of the cluster."""
    cluster, client = config.stash[CLUSTER], config.stash[CLIENT]
    path = Path(config.option.write_inventory).expanduser()
    if cluster.discovery_errors:
        print_problems(config, cluster.discovery_errors)
        print_line(config, f"{path} was not written.")
        return False
    cluster, problems = inventory_file.verify_nodes(cluster, client)
    print_problems(config, problems.values())
    try:
        inventory_file.write_inventory(cluster, problems, path)
    except (InventoryError, OSError) as error:
        for line in [*str(error).splitlines(), f"{path} was not written."]:
            print_line(config, line)
        return False
    print_line(config, f"Wrote {path}: {_describe(cluster)}.")
    if problems:
        count = format_count(len(problems), "node")
        print_line(config, f"{count} could not be verified; see the comments in the file.")
    target = f"{'--lab --lab-' if cluster.rehearsal else '--'}inventory={shlex.quote(str(path))}"
    print_line(config, f"Read it, and then run: {COMMAND_NAME} health {target}")
    return not problems


def _describe(cluster: Cluster) -> str:
    """Return the size, the CNI, the parts and the endpoint of the cluster in one line."""
    endpoint = cluster.network.endpoint
    facts = [
        format_count(len(cluster.control_planes), "server"),
        format_count(len(cluster.workers), "agent"),
        f"CNI {cluster.network.cni}",
        *sorted(part.value for part in cluster.parts if part.value != cluster.network.cni),
        f"API at {endpoint}" if endpoint else "no shared API endpoint",
    ]
    return ", ".join(facts)
