"""The precondition for `rke2-killall.sh`, whose old versions delete mounts with RKE2's data.

The rule itself is in `killall.sh`, so that a node can apply it again just before the script runs.
"""

from __future__ import annotations

import shlex
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, Final

from rke2_acceptance.components.nodes.path_lookup import query_paths
from rke2_acceptance.components.nodes.setting_keys import get_value
from rke2_acceptance.components.nodes.setting_values import reveal_value
from rke2_acceptance.components.nodes.startup import Startup
from rke2_acceptance.queries.findings import Finding, Fix
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.requests import HostCommand
from rke2_acceptance.queries.results import ParseError, excerpt, parse_stdout, require_success

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from rke2_acceptance.inventory.cluster import Node

_END_OF_LIST: Final = "end"


@cache
def read_killall_functions() -> str:
    """Return the shell functions `list_endangered_mounts` and `run_killall`."""
    return Path(__file__).with_suffix(".sh").read_text("utf-8")


class Killall(Observer):
    """Queries of what a node's `rke2-killall.sh` would do."""

    @query
    def shell_functions(self, node: Node) -> Query[str]:
        """Return the functions of `killall.sh` together with the node's values for them."""
        startup = self.observer_for(Startup)
        settings = yield startup.settings.subquery(node)
        paths = node.paths or (yield from query_paths(startup, node))
        variables = {
            "PREFIX": paths.prefix,
            "DATA_DIR": paths.data_dir,
            "SNAPSHOT_DIR": reveal_value(get_value(settings.values, "etcd-snapshot-dir")),
            "MOUNTS_FILE": "/proc/mounts",
        }
        assignments = "".join(f"{name}={shlex.quote(value)}\n" for name, value in variables.items())
        return assignments + read_killall_functions()

    @query
    def endangered_mounts(self, node: Node) -> Query[tuple[str, ...]]:
        """Return the mounts with RKE2's data or snapshots that the node's script could remove."""
        functions = yield self.shell_functions.subquery(node)
        script = f'{functions}"$1" && echo {_END_OF_LIST}\n'
        result = yield HostCommand(
            node.name,
            "sudo -n sh -s list_endangered_mounts",
            self.cluster.limits.command,
            stdin=script.encode(),
        )
        return parse_stdout(require_success(result), _parse_mount_points)


def _parse_mount_points(text: str) -> tuple[str, ...]:
    """Parse the list. Its last line tells an empty list from a script that did not arrive."""
    lines = text.splitlines()
    if lines[-1:] != [_END_OF_LIST]:
        raise ParseError("the list of mounts is incomplete")
    return tuple(lines[:-1])


def check_killall_is_safe(node_name: str, mounts: Sequence[str]) -> Iterator[Finding]:
    """Yield a finding if the node's `rke2-killall.sh` could remove any mount with RKE2's data."""
    if mounts:
        yield Finding(
            f"rke2-killall.sh could unmount and delete RKE2's data in {excerpt(', '.join(mounts))}",
            where=node_name,
            expected="expected a script that is known to leave such mounts alone",
            details=["the script does this up to v1.30.3, and an upgrade of the binary keeps it"],
            hint=Fix(
                f"do not run the script; on {node_name}, replace it with the unchanged "
                "bin/rke2-killall.sh from the tarball of RKE2 v1.30.7 or newer, which needs no "
                "restart"
            ),
        )
