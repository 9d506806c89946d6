"""Parses the URLs of a server and a proxy, and chooses the proxy as kubectl does."""

import base64
import os
import re
from dataclasses import dataclass, field
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network
from typing import Final
from urllib.parse import unquote, urlsplit

from rke2_acceptance.cluster.inventory.access import Endpoint

_DEFAULT_PORTS: Final = {"http": 80, "https": 443, "socks5": 1080, "socks5h": 1080}
_HOST_PATTERN: Final = re.compile(r"[\w.:%-]+", re.ASCII)


@dataclass(frozen=True, slots=True)
class Url:
    """The URL of an API server or a proxy. As a string, it has no credentials.

    Attributes:
        authority: The host, with the port only if the URL gives one.
        path: The path without a trailing slash.
    """

    scheme: str
    endpoint: Endpoint
    authority: str
    path: str
    username: str = field(repr=False)
    password: str = field(repr=False)

    def __str__(self) -> str:
        return f"{self.scheme}://{self.authority}{self.path}"


def parse_url(text: str) -> Url:
    """Return the parts of an HTTP or SOCKS URL, or raise `ValueError`, which may quote it."""
    parts = urlsplit(text)
    host = (parts.hostname or "").encode("idna").decode()
    # A slash or a question mark in a password would make the rest of it a part of the path.
    is_ambiguous = "@" in parts.path + parts.query + parts.fragment
    is_valid = _HOST_PATTERN.fullmatch(host) and not host.startswith(".") and text.isprintable()
    if parts.scheme not in _DEFAULT_PORTS or is_ambiguous or not is_valid or parts.port == 0:
        raise ValueError("not a supported URL")
    endpoint = Endpoint(host, parts.port or _DEFAULT_PORTS[parts.scheme])
    authority = str(endpoint) if parts.port else str(endpoint).rpartition(":")[0]
    username = unquote(parts.username or "")
    password = unquote(parts.password or "")
    return Url(parts.scheme, endpoint, authority, parts.path.rstrip("/"), username, password)


def encode_basic_credentials(username: str, password: str) -> str:
    """Return the text that follows `Basic` in an Authorization header."""
    return base64.b64encode(f"{username}:{password}".encode()).decode()


def get_environment_proxy(server: Endpoint) -> str:
    """Return the URL in $HTTPS_PROXY, or "" if there is none or it does not apply to the server."""
    proxy = os.environ.get("HTTPS_PROXY") or os.environ.get("https_proxy")
    exceptions = os.environ.get("NO_PROXY") or os.environ.get("no_proxy") or ""
    address = _parse_address(server.host)
    is_local = server.host == "localhost" or (address is not None and address.is_loopback)
    entries = [entry.strip().lower() for entry in exceptions.split(",")]
    is_exempt = "*" in entries or any(_matches_exception(server, entry) for entry in entries)
    if not proxy or is_local or is_exempt:
        return ""
    return proxy if "://" in proxy else f"http://{proxy}"


def _matches_exception(server: Endpoint, entry: str) -> bool:
    """Return whether one entry of $NO_PROXY covers the server."""
    address = _parse_address(server.host)
    if "/" in entry:
        try:
            return address is not None and address in ip_network(entry, strict=False)
        except ValueError:
            return False
    host = entry
    if with_port := re.fullmatch(r"(?:\[(.+)\]|([^:]+)):([0-9]+)", entry):
        host = with_port[1] or with_port[2]
        if with_port[3] != str(server.port):
            return False
    if address is not None:
        return address == _parse_address(host)
    if host.startswith(("*.", ".")):
        return server.host.endswith(host.removeprefix("*"))
    return bool(host) and (server.host == host or server.host.endswith(f".{host}"))


def _parse_address(host: str) -> IPv4Address | IPv6Address | None:
    """Return the host as an IP address, or None if it is a name."""
    try:
        return ip_address(host)
    except ValueError:
        return None
