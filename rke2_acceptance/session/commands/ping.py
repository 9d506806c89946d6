"""`--ping`: which hosts can be reached, and why not. Decides no gate, writes no log."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from rke2_acceptance.session.arguments.choice import HOW
from rke2_acceptance.session.state import CLUSTER, COMMAND_FAILED

if TYPE_CHECKING:
    from collections.abc import Iterator


def instead(session: pytest.Session) -> bool:
    """Ping every host and print what came of it, instead of collecting anything.

    Raises:
        pytest.UsageError: no target was named.
    """
    config = session.config
    if CLUSTER not in config.stash:
        raise pytest.UsageError(HOW)
    config.stash[COMMAND_FAILED] = False
    reporter = config.pluginmanager.getplugin("terminalreporter")
    for reached, line in _ping(config):
        config.stash[COMMAND_FAILED] |= not reached
        reporter.write_line(line, green=reached, red=not reached)
    session.items = []
    return True


def _ping(config: pytest.Config) -> Iterator[tuple[bool, str]]:
    from rke2_acceptance.reach.ping import ping
    from rke2_acceptance.session.connect import connect
    from rke2_acceptance.session.output.live import LiveLine
    from rke2_acceptance.session.output.reporting import clean

    live = LiveLine()
    cluster = config.stash[CLUSTER]
    asker = connect(cluster, live)
    try:
        for host in ping(cluster, asker):
            live.clear()
            yield host.ok, clean(host.line)
    finally:
        live.clear()
        asker.close()
