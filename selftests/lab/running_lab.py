"""Helpers that start a lab in this process and connect to it over SSH."""

import asyncio
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Any

import asyncssh

from rke2_acceptance.lab.faults.catalog import FAULTS
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.server import Lab, LabSettings


@dataclass
class ConnectedLab:
    """A lab and its bastion connection."""

    lab: Lab
    bastion: asyncssh.SSHClientConnection
    options: dict[str, Any]

    async def node(self, name):
        """Open an SSH connection to the node through the bastion."""
        address = self.lab.world.hosts[name].machine.address
        return await asyncssh.connect(address, tunnel=self.bastion, **self.options)


@asynccontextmanager
async def connect_to_lab(reports, phase, *faults, **settings):
    """Start a lab at this phase with these faults, and connect to its bastion."""
    async with (
        start_lab(reports, phase, *faults, **settings) as (lab, options),
        asyncssh.connect("127.0.0.1", lab.port, **options) as bastion,
    ):
        yield ConnectedLab(lab, bastion, options)


@asynccontextmanager
async def start_lab(reports, phase, *faults, **settings):
    """Start a lab, and yield it with the SSH options for connecting to it."""
    lab = Lab(LabSettings(reports, phase=Phase.from_name(phase), **settings))
    for name, parameters in faults:
        FAULTS[name].apply(lab.world, parameters)
    await lab.start()
    options = {
        "username": "ubuntu",
        "client_keys": [str(lab.run_directory / "id_ed25519")],
        "known_hosts": str(lab.run_directory / "known_hosts"),
        "config": None,
        "agent_path": None,
        "login_timeout": 60,
    }
    try:
        yield lab, options
    finally:
        await lab.stop()


def run(test, limit=120.0):
    """Run a test coroutine with a timeout."""
    asyncio.run(asyncio.wait_for(test, limit))
