"""Checks the setting `server`, through which a node joins the cluster."""

from __future__ import annotations

import re
from contextlib import suppress
from typing import TYPE_CHECKING, Final
from urllib.parse import urlsplit

from rke2_acceptance.components.nodes.setting_keys import get_value, is_enabled
from rke2_acceptance.inventory.cluster import Role
from rke2_acceptance.queries.findings import Finding, Fix, Level

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rke2_acceptance.components.nodes.setting_keys import ConfigValues
    from rke2_acceptance.components.nodes.startup import StartupSettings
    from rke2_acceptance.inventory.cluster import Cluster, Node

_HOST: Final = re.compile(r"[a-z0-9:][a-z0-9.:-]{0,252}")


def check_server_url(
    cluster: Cluster, node: Node, startup: StartupSettings, proven: ConfigValues
) -> Iterator[Finding]:
    """Yield a finding unless `server` is a supervisor's URL, or the node needs none."""
    url = get_value(startup.values, "server")
    network = cluster.network
    peer = cluster.control_planes[0]
    target = network.endpoint.host if network.endpoint else str(peer.address)
    target = f"[{target}]" if ":" in target else target
    target = "SERVER" if cluster.is_partial else target
    example = f"https://{target}:{network.supervisor_port}"
    hint = Fix(f"set `server` in {startup.locate('server')}, for example to {example}")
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


def split_url(url: str) -> tuple[str, int]:
    """Return an https:// URL's host, which is safe in a command, and its port, or else "" and 0."""
    with suppress(ValueError):
        parts = urlsplit(url)
        if parts.scheme == "https" and _HOST.fullmatch(host := parts.hostname or ""):
            return host, parts.port or 443
    return "", 0
