"""Finds the address at which one of RKE2's programs listens on its own node.

Nearly everywhere that is 127.0.0.1, so a probe goes there first, and the node's settings are read
only if it cannot connect. A default cluster therefore needs no further round of requests.
On a cluster with IPv6 first, each round of etcd queries waits about 5 s for that first attempt.
"""

import re
from collections.abc import Callable, Mapping
from contextlib import suppress
from ipaddress import ip_address
from typing import Final

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries.kube.nodes import Nodes
from rke2_acceptance.cluster.queries.query import Observer, Query, Uncached, or_unknown, query
from rke2_acceptance.cluster.queries.requests import CommandResult
from rke2_acceptance.cluster.queries.results import ParseError, Unknown
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.installation import Installation
from rke2_acceptance.components.nodes.path_lookup import PathLookupClient
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.cluster.queries.requests import HostCommand, Result

LOOPBACK: Final = "127.0.0.1"
ETCD_CLIENT_PORT: Final = 2379
ETCD_PEER_PORT: Final = 2380
ETCD_METRICS_PORT: Final = 2381
_ETCD_OPTIONS: Final = {
    ETCD_CLIENT_PORT: "listen-client-urls",
    ETCD_METRICS_PORT: "listen-metrics-urls",
}
_CONNECTION_ERROR: Final = re.compile(b"connection refused|deadline exceeded", re.IGNORECASE)


def has_no_output(result: CommandResult) -> bool:
    """Return whether a command has failed without printing any result."""
    return result.rc != 0 and not result.stdout.strip()


def has_connection_error(result: CommandResult) -> bool:
    """Return whether etcdctl or rke2 says that it could not reach its server."""
    # `etcdctl endpoint health` prints that error as a part of its result.
    return result.rc != 0 and bool(_CONNECTION_ERROR.search(result.stderr + result.stdout))


class Listeners(Observer):
    """Queries of a node's programs, each of which is identified by its default port."""

    @query
    def probe(
        self,
        node: Node,
        port: int,
        build_command: Callable[[str], HostCommand],
        is_unreachable: Callable[[CommandResult], bool] = has_no_output,
    ) -> Query[Result]:
        """Return the result of a read-only command at the address where the program listens.

        Args:
            node: The node on which the program runs.
            port: Its default port.
            build_command: Returns the command for an endpoint such as `[::1]:2379`.
            is_unreachable: Returns whether the command may have failed to connect.
        """
        first: Result = yield build_command(f"{LOOPBACK}:{port}")
        if not (isinstance(first, CommandResult) and is_unreachable(first)):
            return first
        endpoint = yield from self.configured_endpoint.subquery(node, port)
        if endpoint is None:
            return first
        second: Result = yield build_command(endpoint)
        # Polling refreshes only a query's first round, so this result may be from an earlier poll.
        if second.at < first.at:
            second = yield Uncached(build_command(endpoint))
        return second

    @query
    def call_supervisor(self, node: Node, command: str, option: str) -> Query[Result]:
        """Run a read-only subcommand of `rke2`, whose `option` takes the supervisor's URL."""

        def build_command(endpoint: str) -> HostCommand:
            if endpoint.startswith(f"{LOOPBACK}:"):
                return self.command_on(node.name, command)
            return self.command_on(node.name, f"{command} {option} 'https://{endpoint}'")

        port = self.cluster.network.supervisor_port
        return self.probe.subquery(node, port, build_command, has_connection_error)

    @query
    def configured_endpoint(self, node: Node, port: int) -> Query[str | None]:
        """Return the program's `address:port` if a setting moves it away from the default.

        The files count as well as the Node, which is out of date or unavailable during a restart.
        """
        # RKE2 always binds the API server to all addresses.
        if port == self.cluster.network.api_port:
            return None
        # As with paths, the runbook's gates assume the defaults, and send only what they plan.
        if self.cluster.has(Part.RUNBOOK_SITE) and not isinstance(self.client, PathLookupClient):
            return None
        sources = yield (
            self._query_running_settings(node),
            or_unknown(self.observer_for(Installation).settings.subquery(node)),
        )
        for settings in sources:
            if isinstance(settings, Unknown):
                continue
            endpoint = self._format_endpoint(node, *_find_listener(node, settings, port))
            if endpoint not in {None, f"{LOOPBACK}:{port}"}:
                return endpoint
        return None

    def _query_running_settings(self, node: Node) -> Query[dict[str, str] | Unknown]:
        """Query the settings that RKE2 was started with, with commas between a list's items."""
        with suppress(InconclusiveError, ParseError):
            nodes = yield self.observer_for(Nodes).via_api.subquery()
            registered = nodes.find_node(node.name)
            if registered and registered.has_settings:
                return {key: ",".join(values) for key, values in registered.read_settings().items()}
        return Unknown("the Node does not have RKE2's settings")

    def _format_endpoint(self, node: Node, host: str, port: int) -> str | None:
        """Return `address:port`, or None unless the host is an IP address that may be the node's.

        With a configuration that was copied from another server, that one must not answer instead.
        """
        try:
            # The zone of an IPv6 address may be any text, so it must not reach a command.
            address = ip_address(host.partition("%")[0])
        except ValueError:
            return None
        if address.is_unspecified:
            return f"{LOOPBACK}:{port}"
        others = [other for other in self.cluster.nodes if other.name != node.name]
        if address == self.cluster.network.vip or any(
            address in {other.address, *other.other_addresses} for other in others
        ):
            return None
        return f"[{address}]:{port}" if address.version == 6 else f"{address}:{port}"


def _find_listener(node: Node, settings: Mapping[str, str], port: int) -> tuple[str, int]:
    """Return the address and the port that these settings give to a program."""
    if port not in _ETCD_OPTIONS:
        return settings.get("bind-address", LOOPBACK), port
    pattern = rf"{_ETCD_OPTIONS[port]}=https?://\[?([^,\]]+)\]?:([0-9]{{1,5}})"
    if overrides := re.findall(pattern, settings.get("etcd-arg", "")):
        host, other_port = overrides[-1]
        return LOOPBACK if host == "localhost" else host, int(other_port)
    # etcd uses the family of the first Service range, which defaults to that of the node's address.
    addresses = settings.get("service-cidr") or settings.get("node-ip") or str(node.address)
    return "::1" if ":" in addresses.partition(",")[0] else LOOPBACK, port
