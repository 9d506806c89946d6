"""Checks the setting `server`, through which a node joins the cluster."""

import re
from collections.abc import Iterator
from contextlib import suppress
from typing import Final
from urllib.parse import urlsplit

from rke2_acceptance.cluster.inventory.access import Endpoint
from rke2_acceptance.cluster.inventory.cluster import Role
from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level
from rke2_acceptance.cluster.transport.routes import get_known_names
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.components.nodes.setting_keys import get_value, is_enabled
from rke2_acceptance.components.nodes.setting_values import quote_value
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.components.nodes.setting_keys import ConfigValues
lazy from rke2_acceptance.components.nodes.startup import StartupSettings

_HOST: Final = re.compile(r"[a-z0-9:][a-z0-9.:-]{0,252}")
_LOOPBACK: Final = re.compile(r"localhost|127(\.[0-9]+){3}|::1")


def check_server_url(
    cluster: Cluster, node: Node, startup: StartupSettings, proven: ConfigValues
) -> Iterator[Finding]:
    """Yield a finding unless `server` is a supervisor's URL, or the node needs none."""
    url = get_value(startup.values, "server")
    network = cluster.network
    example = _format_url(cluster, cluster.control_planes[0])
    if cluster.is_partial:
        example = f"https://SERVER:{network.supervisor_port}"
    hint = startup.advise("server", "set `server`", f", for example to {example}")
    if not url:
        needs_other_etcd = is_enabled(startup.values, "disable-etcd") and cluster.etcd_nodes
        if node.role is Role.WORKER:
            yield Finding("it has no `server`, without which an agent does not start", hint=hint)
        elif needs_other_etcd:
            observed = "it has `disable-etcd` but no `server`, so it would use an empty database"
            yield Finding(observed, hint=hint)
        return
    host, port = split_url(url)
    if not host or port == network.api_port:
        observed = "its `server` is not the https:// URL of a supervisor"
        if url == get_value(proven, "server"):
            yield Finding(observed, level=Level.WARN)
        else:
            yield Finding(observed, hint=hint)


def check_join_url(
    cluster: Cluster, node: Node, startup: StartupSettings, peer: Node
) -> Iterator[Finding]:
    """Yield a finding unless a node that has yet to join names another node's supervisor."""
    url = get_value(startup.values, "server")
    host, port = split_url(url)
    line = f"server: {_format_url(cluster, peer)}"
    advice = f"first set `{line}` for {node.name} in {startup.locate('server')}"
    hint = Fix(f"do not start RKE2 yet; {advice}", Effect.HARMLESS)
    if not url:
        result = "found a new cluster" if node.role is Role.CONTROL_PLANE else "not start"
        observed = f"its configuration has no `server`, so RKE2 would {result}"
    elif host in {name.lower() for name in get_known_names(node)} or _LOOPBACK.fullmatch(host):
        observed = f"its `server` is {quote_value(url)}, which is the node itself"
    elif not host or port == cluster.network.api_port:
        observed = f"its `server` is {quote_value(url)}, which is not the URL of a supervisor"
    else:
        if port != cluster.network.supervisor_port:
            observed = f"its `server` has port {port}, which works only behind a load balancer"
            expected = f"because the supervisor listens on {cluster.network.supervisor_port}"
            yield Finding(observed, expected=expected, code="server-port", level=Level.WARN)
        return
    yield Finding(observed, hint=hint, code="server-url")


def _format_url(cluster: Cluster, peer: Node) -> str:
    """Return the supervisor's URL at the shared endpoint, or else at this server."""
    network = cluster.network
    host = network.endpoint.host if network.endpoint else str(peer.address)
    return f"https://{Endpoint(host, network.supervisor_port)}"


def split_url(url: str) -> tuple[str, int]:
    """Return an https:// URL's host, which is safe in a command, and its port, or else "" and 0."""
    with suppress(ValueError):
        parts = urlsplit(url)
        if parts.scheme == "https" and _HOST.fullmatch(host := parts.hostname or ""):
            return host, parts.port or 443
    return "", 0
