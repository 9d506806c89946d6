"""The embedded lab with hardened hosts, and clients for it."""

import json
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from functools import partial

from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.cluster.transport.remote_client import RemoteClient
from rke2_acceptance.cluster.transport.ssh.bastion import BastionTransport
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.scenario import load_scenario
from rke2_acceptance.lab.server import LabSettings
from selftests.operations.health.harness import serve_lab


@contextmanager
def serve_hardened_lab(directory, *faults, cluster=None):
    """Serve a lab with these faults, and yield a function that creates a client for it."""
    path = directory / "scenario.yaml"
    path.write_text(json.dumps({"name": "hardened", "faults": faults}))
    settings = LabSettings(
        directory, (load_scenario(path),), 6, Phase.from_name("g"), cluster=cluster
    )
    with serve_lab(settings) as (_, inventory, _), ExitStack() as cleanup:
        yield partial(_create_client, inventory, cleanup)


def _create_client(inventory, cleanup, sudo_password=None, **changes):
    cluster = load_inventory(inventory)
    limits = replace(cluster.limits, connect=30.0, command=30.0, api_request=30.0)
    cluster = replace(
        cluster, limits=limits, ssh_config=inventory.with_name("ssh_config"), **changes
    )
    client = RemoteClient(cluster, BastionTransport(cluster, sudo_password=sudo_password))
    cleanup.callback(client.close)
    return client


def list_hosts_that_ran(directory, text):
    """Return the host of each logged command that contains the text."""
    (log,) = directory.rglob("commands.jsonl")
    entries = map(json.loads, log.read_text().splitlines())
    return [entry["host"] for entry in entries if text in entry["command"]]
