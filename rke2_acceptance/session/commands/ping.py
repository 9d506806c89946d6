"""`--ping`: which hosts can be reached, and why not. Decides no gate, writes no log."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.reach.ping import ping
from rke2_acceptance.session.connect import connect
from rke2_acceptance.session.output.live import LiveLine
from rke2_acceptance.session.output.sanitize import sanitize
from rke2_acceptance.session.state import CLUSTER

if TYPE_CHECKING:
    import pytest


def do(config: pytest.Config) -> bool:
    """Print a line for each host; whether all were reached."""
    reporter = config.pluginmanager.getplugin("terminalreporter")
    cluster, live, reached = config.stash[CLUSTER], LiveLine(), True
    asker = connect(cluster, live)
    try:
        for host in ping(cluster, asker):
            live.clear()
            reached &= host.ok
            reporter.write_line(sanitize(host.line), green=host.ok, red=not host.ok)
    finally:
        live.clear()
        asker.close()
    return reached
