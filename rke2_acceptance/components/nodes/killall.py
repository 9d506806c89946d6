"""The precondition for `rke2-killall.sh`, whose old versions delete mounts with RKE2's data.

The rule itself is in `killall.sh`, so that a node can apply it again just before the script runs.

It reads the node's script and mounts. An unrecognized script is refused if any of RKE2's data or
snapshots are on another mount than `/`.
"""

import shlex
from collections.abc import Iterator, Sequence
from functools import cache
from pathlib import Path
from typing import Final

from rke2_acceptance.cluster.queries.findings import Finding, Fix, split_into_findings
from rke2_acceptance.cluster.queries.query import Observer, Query, or_unknown, query
from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.cluster.queries.results import (
    ParseError,
    Unknown,
    excerpt,
    parse_stdout,
    require_known,
    require_success,
)
from rke2_acceptance.components.nodes.path_lookup import query_paths
from rke2_acceptance.components.nodes.setting_keys import get_value
from rke2_acceptance.components.nodes.setting_values import reveal_value
from rke2_acceptance.components.nodes.startup import Startup
lazy from rke2_acceptance.cluster.inventory.access import Rke2Paths
lazy from rke2_acceptance.cluster.inventory.cluster import Node

REPLACE_KILLALL: Final = (
    "replace it with the unchanged bin/rke2-killall.sh from the tarball of RKE2 v1.31.3 or newer"
)
_END_OF_LIST: Final = "end"


@cache
def read_killall_functions() -> str:
    """Return the shell functions `list_endangered_mounts` and `run_killall`."""
    return Path(__file__).with_suffix(".sh").read_text("utf-8")


def build_killall_script(commands: str, **variables: str) -> bytes:
    """Return a script that runs commands with those functions. A part of it runs nothing."""
    assignments = "".join(f"{name}={shlex.quote(value)}\n" for name, value in variables.items())
    body = f"MOUNTS_FILE=/proc/mounts\n{assignments}{read_killall_functions()}{commands}"
    return f"{{\n{body}\n}}\n".encode()


class Killall(Observer):
    """Queries of what a node's `rke2-killall.sh` would do."""

    @query
    def paths(self, node: Node) -> Query[Rke2Paths]:
        """Return the node's paths, from the inventory or else from its unit and settings."""
        return node.paths or (yield from query_paths(self.observer_for(Startup), node))

    @query
    def snapshot_directory(self, node: Node) -> Query[str]:
        """Return the value of `etcd-snapshot-dir`, or "" if it is not set."""
        settings = yield self.observer_for(Startup).settings.subquery(node)
        return reveal_value(get_value(settings.values, "etcd-snapshot-dir"))

    @query
    def endangered_mounts(self, node: Node) -> Query[tuple[str, ...]]:
        """Return the mounts with RKE2's data or snapshots that the node's script could remove."""
        paths, snapshots = yield (
            self.paths.subquery(node),
            or_unknown(self.snapshot_directory.subquery(node)),
        )
        script = build_killall_script(
            f'"$1" && echo {_END_OF_LIST}',
            PREFIX=paths.prefix,
            DATA_DIR=paths.data_dir,
            SNAPSHOT_DIR=self.or_placeholder(lambda: require_known(snapshots), ""),
        )
        result = yield HostCommand(
            node.name,
            "sudo -n sh -s list_endangered_mounts",
            self.cluster.limits.command,
            stdin=script,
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
            describe_killall_danger(mounts),
            where=node_name,
            expected="expected a script that is known to leave such mounts alone",
            details=["the script does this up to v1.30.3, and an upgrade of the binary keeps it"],
            hint=Fix(f"do not run the script of {node_name}; {REPLACE_KILLALL}"),
        )


def describe_killall_danger(mounts: Sequence[str] | Unknown) -> str:
    """Return a clause that says why the script must not run, or "" if it may."""
    if isinstance(mounts, Unknown):
        reasons = ", ".join(finding.observed for finding in split_into_findings(mounts.reason))
        return f"it is unknown whether rke2-killall.sh would delete RKE2's data: {excerpt(reasons)}"
    if not mounts:
        return ""
    return f"rke2-killall.sh could unmount and delete RKE2's data in {excerpt(', '.join(mounts))}"


def format_killall_command(node: Node, paths: Rke2Paths) -> str:
    """Return the command for an operator. The script finds containers by the data directory."""
    sudo = "sudo " if node.login.sudo else ""
    return f"{sudo}env RKE2_DATA_DIR={paths.data_dir} {paths.prefix}/bin/rke2-killall.sh"
