"""`--ping`, which shows whether each host is reachable. It runs no gate and writes no log."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.session.connect import create_client
from rke2_acceptance.session.output.live import LiveLine
from rke2_acceptance.session.output.sanitize import sanitize_output
from rke2_acceptance.session.state import CLIENT, CLUSTER
from rke2_acceptance.transport.ping import ping_hosts

if TYPE_CHECKING:
    import pytest


def run_ping_command(config: pytest.Config) -> bool:
    """Print a line for each host, and return whether all of them were reachable."""
    reporter = config.pluginmanager.getplugin("terminalreporter")
    cluster, live, reached = config.stash[CLUSTER], LiveLine(), True
    client = config.stash.get(CLIENT, None) or create_client(cluster, live)
    try:
        for host in ping_hosts(cluster, client):
            live.clear()
            reached &= host.ok
            reporter.write_line(sanitize_output(host.line), green=host.ok, red=not host.ok)
    finally:
        live.clear()
        client.close()
    return reached
