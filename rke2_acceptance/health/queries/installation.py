"""Finds RKE2's binary, data directory and settings on a node.

If the inventory states a node's paths, the transport applies them. Otherwise a command that needs
one of these paths starts with a few shell statements that look it up. The lookup therefore runs on
the node, in the same round trip as the command.
"""

from __future__ import annotations

import json
import re
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import pairwise
from typing import TYPE_CHECKING, Any, Final, TypeVar

from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.commands import RKE2, RKE2_CONFIG
from rke2_acceptance.queries.host.units import get_rke2_unit_name
from rke2_acceptance.queries.kube.nodes import Nodes
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.requests import HostCommand
from rke2_acceptance.queries.results import require_executed, require_success

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping, Sequence

    from rke2_acceptance.health.context import HealthContext
    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.queries.query import QueryMethod
    from rke2_acceptance.queries.requests import Client, Request, Result

ObserverT = TypeVar("ObserverT", bound=Observer)

DATA_DIR: Final = "/var/lib/rancher/rke2"
"""The default data directory. `localize_request` replaces it with the node's own."""
_KEYS: Final = (
    "data-dir|RKE2_DATA_DIR|encryption-provider"
    "|etcd-snapshot-dir|etcd-snapshot-schedule-cron|etcd-disable-snapshots"
)
# A value ends at a colon or a quote, so a token on the same line never leaves the node.
_SETTING: Final = rf"""({_KEYS})[\"']?[ :=]+[\"']?[^#:\"']*"""


def build_config_dump_command(node: Node) -> str:
    """Return a command that prints every source of settings, in the order of their precedence."""
    unit = get_rke2_unit_name(node).removesuffix(".service")
    files = (
        f"/etc/default/{unit} /etc/sysconfig/{unit} /usr/local/lib/systemd/system/{unit}.env "
        f"/opt/rke2/lib/systemd/system/{unit}.env "
        f"{RKE2_CONFIG}/config.yaml {RKE2_CONFIG}/config.yaml.d/*.y*ml"
    )
    return f"{{ sudo -n sh -c 'grep -hs . {files}'; systemctl cat {unit} 2>/dev/null; }}"


def lookup_path(node: Node, keys: str) -> str:
    """Return a shell expression for the path that a setting has on the node, or for nothing."""
    extract = rf"s,^[^#]*({keys})[^/#a-z]*(/[[:alnum:]_./@+-]*).*,\2,p"
    return f"$({build_config_dump_command(node)} | sed -nE '{extract}' | tail -n 1)"


def localize_request(cluster: Cluster, request: Request) -> Request:
    """Return the request with the node's own paths in place of RKE2's default paths.

    The default paths must not be quoted in the command.
    """
    node = next(
        (
            candidate
            for candidate in cluster.nodes
            if candidate.name == getattr(request, "host", None)
        ),
        None,
    )
    if node is None or node.paths or not isinstance(request, HostCommand):
        return request
    command, lookups = request.command, ""
    if f"{RKE2} " in command:
        extract = r"s,^ExecStart=(/[^ ]*/rke2) .*,\1,p"
        unit = f"systemctl cat {get_rke2_unit_name(node)} 2>/dev/null"
        lookups = f"rke2=$({unit} | sed -nE '{extract}' | tail -n 1); "
        # RKE2's subcommands do not read config.yaml.
        command += "" if command.endswith("--version") else f" --data-dir {DATA_DIR}"
        command = command.replace(RKE2, f'"${{rke2:-{RKE2}}}"')
    if DATA_DIR in command:
        lookups += f"data={lookup_path(node, 'data-dir|RKE2_DATA_DIR')}; "
        command = command.replace(DATA_DIR, f'"${{data:-{DATA_DIR}}}"')
    return replace(request, command=lookups + command)


@dataclass(frozen=True, slots=True)
class _LocalizingClient:
    """A client that applies `localize_request` to every request before sending it."""

    cluster: Cluster
    client: Client

    def send(self, requests: Sequence[Request]) -> Mapping[Request, Result]:
        """Send the requests, adapted to this RKE2 installation, and allow cached results."""
        return self._send_localized(self.client.send, requests)

    def refresh(self, requests: Sequence[Request]) -> Mapping[Request, Result]:
        """Send the requests, adapted to this RKE2 installation, and bypass the cache."""
        return self._send_localized(self.client.refresh, requests)

    def _send_localized(
        self,
        send: Callable[[Sequence[Request]], Mapping[Request, Result]],
        requests: Sequence[Request],
    ) -> Mapping[Request, Result]:
        """Adapt and send the requests, and key the results by the original requests."""
        localized = {request: localize_request(self.cluster, request) for request in requests}
        results = send(list(localized.values()))
        return {request: results[sent] for request, sent in localized.items()}


def query_localized(ctx: HealthContext, observer: type[ObserverT]) -> ObserverT:
    """Return an observer whose commands use each node's own paths."""
    return observer(ctx.cluster, _LocalizingClient(ctx.cluster, ctx.client))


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
        if registered and (annotation := registered.get_annotation("rke2.io/node-args")):
            values = dict(pairwise([*json.loads(annotation), "--"]))
            value = str(values.get(f"--{key}", default))
            return "true" if value.startswith("--") else value
    # The full name of the provider's key would keep the query out of the node's bundle.
    return ctx.query(Installation).settings(node).get(key.removeprefix("secrets-")) or default


def list_settings_requests(cluster: Cluster) -> list[Request]:
    """Return the requests that `get_setting` needs for every server."""
    settings = list_node_requests(cluster, cluster.control_planes, Installation.settings)
    return [*Nodes.via_api.first_requests(cluster), *settings]


def list_node_requests(
    cluster: Cluster, nodes: Iterable[Node], *queries: QueryMethod[Any, [Node], Any]
) -> list[Request]:
    """Return the localized first requests of these queries for each of the nodes."""
    requests = (
        request
        for node in nodes
        for query in queries
        for request in query.first_requests(cluster, node)
    )
    return [localize_request(cluster, request) for request in requests]
