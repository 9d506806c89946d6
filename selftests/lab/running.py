"""A lab that runs in this process, and ways into it."""

import asyncio
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Any

import asyncssh

from rke2_acceptance.lab.faults.catalog import FAULTS
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.server import Lab, LabSettings


@dataclass
class Running:
    """A lab and its bastion connection."""

    lab: Lab
    bastion: asyncssh.SSHClientConnection
    options: dict[str, Any]

    async def node(self, name):
        """A connection to a node through the bastion."""
        address = self.lab.world.hosts[name].machine.address
        return await asyncssh.connect(address, tunnel=self.bastion, **self.options)


@asynccontextmanager
async def lab_at(reports, phase, *faults, **settings):
    """A lab at that phase with these faults, connected to as an operator would."""
    async with (
        unconnected(reports, phase, *faults, **settings) as (lab, options),
        asyncssh.connect("127.0.0.1", lab.port, **options) as bastion,
    ):
        yield Running(lab, bastion, options)


@asynccontextmanager
async def unconnected(reports, phase, *faults, **settings):
    """The same without a connection, and the options to connect with."""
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
        "login_timeout": 5,
    }
    try:
        yield lab, options
    finally:
        await lab.stop()


def run(test, limit=20.0):
    """Run a test within a limit."""
    asyncio.run(asyncio.wait_for(test, limit))
