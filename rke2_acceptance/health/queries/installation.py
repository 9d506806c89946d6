"""Reads RKE2's version, data directory and settings on a node."""

from __future__ import annotations

import re
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.commands import RKE2
from rke2_acceptance.queries.kube.nodes import Nodes
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.results import require_executed, require_success
from rke2_acceptance.transport.adaptation import DATA_DIR, build_config_dump_command

if TYPE_CHECKING:
    from rke2_acceptance.health.context import HealthContext
    from rke2_acceptance.inventory.cluster import Node

_KEYS: Final = (
    "data-dir|RKE2_DATA_DIR|encryption-provider"
    "|etcd-snapshot-dir|etcd-snapshot-schedule-cron|etcd-disable-snapshots"
)
# A value ends at a colon or a quote, so a token on the same line never leaves the node.
_SETTING: Final = rf"""({_KEYS})[\"']?[ :=]+[\"']?[^#:\"']*"""


class Installation(Observer):
    """RKE2's files on a node."""

    @query
    def settings(self, node: Node) -> Query[dict[str, str]]:
        """Return the settings that the checks need, as the node's files have them."""
        command = f"{build_config_dump_command(node)} | grep -v '^ *#' | grep -oE \"{_SETTING}\""
        output = require_executed((yield self.command_on(node.name, command)))
        text = "" if output.rc == 1 else require_success(output).text
        pairs = re.findall(rf"""(?m)^({_KEYS})["']?[ :=]+["']?(.*)""", text)
        return {key.replace("RKE2_DATA_DIR", "data-dir"): value.strip() for key, value in pairs}

    @query
    def version(self, node: Node) -> Query[str]:
        """Return the version of the binary on disk, such as `v1.36.3+rke2r1`."""
        output = require_success((yield self.command_on(node.name, f"sudo -n {RKE2} --version")))
        version: str = re.findall(r"(?m)^rke2 version (v\S+)", output.text)[0]
        return version


def get_data_dir(ctx: HealthContext, node: Node) -> str:
    """Return the node's data directory for use in advice, or the default if it is unknown."""
    if node.paths:
        return node.paths.data_dir
    with suppress(InconclusiveError, KeyError):
        if path := re.match(r"/[\w./@+-]*", ctx.query(Installation).settings(node)["data-dir"]):
            return path[0].rstrip("/")
    return DATA_DIR


def format_rke2_command(ctx: HealthContext, node: Node, arguments: str) -> str:
    """Return advice to run a subcommand of `rke2` on the node, with the node's own paths."""
    # sudo's own PATH lacks /usr/local/bin on RHEL and SLES, and /opt/rke2/bin everywhere.
    binary = f"{node.paths.prefix}/bin/rke2" if node.paths else RKE2
    data_dir = get_data_dir(ctx, node)
    option = "" if data_dir == DATA_DIR else f" --data-dir {data_dir}"
    return f"on {node.name}: sudo {binary} {arguments}{option}"


def get_setting(ctx: HealthContext, node: Node, key: str, default: str = "") -> str:
    """Return the value that RKE2 was started with, or else the one in the node's files."""
    with suppress(InconclusiveError):
        registered = ctx.query(Nodes).via_api().find_node(node.name)
        if registered and registered.has_settings:
            return registered.read_settings().get(key, [default])[-1]
    # The full name of the provider's key would keep the query out of the node's bundle.
    return ctx.query(Installation).settings(node).get(key.removeprefix("secrets-")) or default
