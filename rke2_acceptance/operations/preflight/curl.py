"""Sends an HTTP request from a machine with curl, through the proxy that RKE2 would use."""

import json
import re
import shlex
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import ip_address, ip_network
from urllib.parse import urlsplit

from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.cluster.queries.results import excerpt, require_executed
from rke2_acceptance.components.nodes.start_rules.shared_settings import get_effective_value
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.query import Query
lazy from rke2_acceptance.operations.preflight.machines import Machine


@dataclass(frozen=True, slots=True)
class Response:
    """The result of a request.

    Attributes:
        status: The HTTP status, or 0 if there was no response.
        summary: The status or curl's error, for a message.
        exit_status: The exit status of curl.
    """

    status: int
    body: bytes = b""
    summary: str = ""
    exit_status: int = 0

    @property
    def is_unresolved(self) -> bool:
        """Return whether the host's name could not be resolved."""
        return self.exit_status == 6

    @property
    def is_untrusted(self) -> bool:
        """Return whether the certificate was rejected. Before curl 7.62, a wrong name gave 51."""
        return self.exit_status in {51, 60}


def get_variable(machine: Machine, name: str) -> str:
    """Return a proxy variable of the unit. Go prefers the name in upper case."""
    return machine.environment.get(name.upper()) or machine.environment.get(name.lower(), "")


def find_proxy(machine: Machine, host: str, port: int, scheme: str = "https") -> str:
    """Return the proxy through which RKE2 reaches the host, by Go's rules, or "" for none."""
    proxy = get_variable(machine, f"{scheme}_proxy")
    if not proxy:
        return ""
    # RKE2 adds the cluster's ranges by itself.
    ranges = (
        get_effective_value(machine.settings, key) for key in ("cluster-cidr", "service-cidr")
    )
    entries = ",".join((get_variable(machine, "no_proxy"), "localhost,127.0.0.0/8,::1", *ranges))
    for text in entries.lower().split(","):
        entry = text.strip().removesuffix(f":{port}").strip("[]")
        domain = entry.removeprefix("*").removeprefix(".")
        is_subdomain = domain and host.endswith(f".{domain}") and not host[-1].isdigit()
        if entry in {"*", host} or is_subdomain:
            return ""
        with suppress(ValueError):
            if ip_address(host) in ip_network(entry, strict=False):
                return ""
    return proxy


def build_request(
    cluster: Cluster,
    host: str,
    url: str,
    options: Sequence[str] = (),
    *,
    proxy: str = "",
    authority: bytes | None = None,
) -> HostCommand:
    """Return the request that runs curl. The proxy, with any password, or the CA is on stdin."""
    timeout = cluster.limits.connect
    argv = [
        *("curl", "-q", "-sS", "-g", "-m", f"{timeout:g}", "-w", r"\n%{http_code}", *options),
        *(("--cacert", "/dev/stdin") if authority else ()),
        *(("--noproxy", "", "-K", "-") if proxy else ("--noproxy", "*")),
    ]
    # Only root may read the files of a private registry's TLS settings.
    sudo = "sudo -n " if {"--cacert", "--cert"}.intersection(options) else ""
    stdin = f"proxy = {json.dumps(proxy, ensure_ascii=False)}\n".encode() if proxy else authority
    command = sudo + shlex.join([*argv, url])
    return HostCommand(host, command, timeout + cluster.limits.command, stdin=stdin)


def fetch(
    cluster: Cluster,
    machine: Machine,
    url: str,
    *options: str,
    may_use_proxy: bool = True,
    authority: bytes | None = None,
) -> Query[Response]:
    """Return the response to a GET request that the machine sends. The URL has no credentials."""
    try:
        parts = urlsplit(url)
        port = parts.port or (443 if parts.scheme == "https" else 80)
    except ValueError:
        return Response(0, summary="the address or the port is not valid")
    proxy = find_proxy(machine, parts.hostname or "", port, parts.scheme) if may_use_proxy else ""
    request = build_request(cluster, machine.name, url, options, proxy=proxy, authority=authority)
    result = require_executed((yield request))
    body, _, status = result.stdout.rpartition(b"\n")
    route = " through the unit's proxy" if proxy else ""
    if result.rc or not re.fullmatch(rb"\d{3}", status):
        error = excerpt(next(iter(result.stderr_lines), f"curl exited with {result.rc}"))
        return Response(0, b"", error + route, result.rc)
    return Response(int(status), body, f"the HTTP status is {int(status)}{route}")
