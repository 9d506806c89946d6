"""The one client that discovery and the command after it share."""

lazy import pytest

from rke2_acceptance.session.connect import create_client
from rke2_acceptance.session.state import CLIENT, CLUSTER
lazy from rke2_acceptance.cluster.transport.remote_client import RemoteClient
lazy from rke2_acceptance.session.output.live import LiveLine


def get_shared_client(config: pytest.Config, live: LiveLine) -> RemoteClient:
    """Return the client that discovery has opened, or a new one, with its progress on this line."""
    if CLIENT not in config.stash:
        config.stash[CLIENT] = create_client(config.stash[CLUSTER], live)
        config.add_cleanup(config.stash[CLIENT].close)
    config.stash[CLIENT].bastion.show_progress = live.show_progress
    return config.stash[CLIENT]
