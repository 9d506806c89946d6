"""HTTP to the API at one address, seen from the bastion: for gates, tests and the sampler.

Each request is sent exactly once. There are no retries, redirects, proxies or decompression.
"""

from __future__ import annotations

import http.client
import re
import threading
from contextlib import contextmanager
from functools import cache
from importlib.metadata import version
from typing import TYPE_CHECKING, Final, NamedTuple, Protocol, cast
from urllib.parse import quote

from rke2_acceptance.reach.errors import (
    CutShortError,
    LinkError,
    RefusedError,
    TooMuchError,
    detailed,
)
from rke2_acceptance.reach.kube.wire import Wire
from rke2_acceptance.reach.text import printable

if TYPE_CHECKING:
    import socket
    import ssl
    from collections.abc import Iterator

    from rke2_acceptance.asking.requests import Headers, KubeChange
    from rke2_acceptance.reach.deadline import Deadline
    from rke2_acceptance.reach.ssh.channel import Channel

BODY_CAP: Final = 1024 * 1024
"""Bytes that the answer to a health check may have."""
_JSON = {
    "Accept-Encoding": "identity",
    "Accept": "application/json, */*",
    "User-Agent": "rke2-acceptance",
}
_HEADERS: Final = 64 * 1024
_HEADER_NAME: Final = re.compile(r"[\w!#$%&'*+.^`|~-]+", re.ASCII)
_PATCH: Final = "application/merge-patch+json"


class Forwarder(Protocol):
    """What a client needs of `BastionLink`."""

    def channel(self, address: str, port: int, limit: float) -> Channel:
        """A TCP stream from the bastion to `address`."""


class Reply(NamedTuple):
    """A complete answer, whatever its status."""

    status: int
    body: bytes
    headers: Headers = ()


class Client:
    """Asks with the certificates of `context`, and keeps up to `keep` connections for later.

    A kept connection that ended meanwhile is replaced before anything is sent. Safe for threads.
    Requests raise `RefusedError` if what answers is not this cluster's API or hangs up, and
    `LinkError` if there is no answer.
    """

    def __init__(
        self, bastion: Forwarder, address: str, port: int, context: ssl.SSLContext, keep: int = 0
    ) -> None:
        self.connections = 0
        self._bastion, self._address, self._port = bastion, address, port
        self._context, self._keep = context, keep
        self._lock = threading.Lock()
        self._idle: list[Wire] = []
        self._busy: set[Wire] = set()

    def check(self, path: str, deadline: Deadline) -> Reply:
        """Ask a health check, such as `/readyz`."""
        then = "keep-alive" if self._keep else "close"
        head = self._head(
            "GET", path, {"Accept": "*/*", "User-Agent": "rke2-acceptance", "Connection": then}
        )
        with self.wire(deadline) as wire:
            reply = _exchange(wire, head, BODY_CAP)
            if wire.torn:
                raise CutShortError
            return reply

    def get(self, path: str, deadline: Deadline, cap: int, headers: Headers = ()) -> Reply:
        """Read a document of at most `cap` bytes."""
        head = self._head("GET", path, _JSON, headers)
        with self.wire(deadline, cap + _HEADERS) as wire:
            return _exchange(wire, head, cap + _HEADERS)

    def change(self, request: KubeChange, deadline: Deadline, cap: int) -> Reply:
        """Write. Once it is on its way, no failure says that it was not carried out."""
        method, body = request.method, (request.body or "").encode()
        headers = _JSON | {"User-Agent": _manager()}
        if body or method in {"POST", "PUT", "PATCH"}:
            headers["Content-Length"] = str(len(body))
        if body:
            usual = _PATCH if method == "PATCH" else "application/json"
            headers["Content-Type"] = request.content_type or usual
        head = self._head(method, request.path, headers, request.headers or ())
        with self.wire(deadline, cap + _HEADERS) as wire:
            try:
                return _exchange(wire, head + body, cap + _HEADERS, method)
            except (RefusedError, LinkError) as error:
                doubt = "it may have been carried out, so it is not sent again"
                raise LinkError(detailed(error, doubt)) from None

    @contextmanager
    def wire(self, deadline: Deadline, allowance: int | None = None) -> Iterator[Wire]:
        """A verified connection; it is closed afterwards unless a complete answer left it free."""
        idle = self._idle
        kept = self._take()
        wire = kept or self._dial(deadline)
        try:
            with self._lock:
                self._busy.add(wire)
                self.connections += kept is None
            wire.deadline, wire.allowance, wire.free = deadline, allowance, False
            if kept is None:
                wire.handshake()
            yield wire
        finally:
            with self._lock:
                self._busy.discard(wire)
                # Another list by now: what was open before `drop` is not kept after it.
                if stays := wire.free and idle is self._idle and len(idle) < self._keep:
                    idle.append(wire)
            if not stays:
                wire.close()

    def drop(self) -> None:
        """Keep no connection: what is asked next goes to whoever has the address then."""
        with self._lock:
            idle, self._idle = self._idle, []
        for wire in idle:
            wire.close()

    def close(self) -> None:
        """End every connection; who waits on one is told so."""
        self.drop()
        with self._lock:
            busy = list(self._busy)
        for wire in busy:
            wire.close()

    def _take(self) -> Wire | None:
        while True:
            with self._lock:
                wire = self._idle.pop() if self._idle else None
            if wire is None or wire.usable():
                return wire
            wire.close()

    def _dial(self, deadline: Deadline) -> Wire:
        channel = self._bastion.channel(self._address, self._port, deadline.remaining)
        return Wire(channel, self._context, self._address, deadline)

    def _head(self, method: str, path: str, defaults: dict[str, str], given: Headers = ()) -> bytes:
        target = quote(path, safe="%/?:@!$&'()*+,;=")
        lines = [f"{method} {target} HTTP/1.1", f"Host: {self._address}:{self._port}"]
        replaced = {name.lower() for name, _ in given}
        headers = [*(pair for pair in defaults.items() if pair[0].lower() not in replaced), *given]
        lines += [f"{name}: {value}" for name, value in headers]
        valid_names = all(_HEADER_NAME.fullmatch(name) for name, _ in headers)
        if not (method.isalpha() and valid_names and all(map(str.isprintable, lines))):
            raise LinkError("not sent: its method or a header is not fit for HTTP")
        return "\r\n".join([*lines, "", ""]).encode()


@cache
def _manager() -> str:
    # The API names the manager of written fields after the agent: as with the `kubernetes` package.
    return f"OpenAPI-Generator/{version('kubernetes')}/python"


def _exchange(wire: Wire, request: bytes, cap: int, method: str = "GET") -> Reply:
    wire.send(request)
    # http.client only ever calls `makefile` on its socket.
    response = http.client.HTTPResponse(cast("socket.socket", wire), method=method)
    try:
        response.begin()
        body = response.read(cap + 1)
    except (http.client.IncompleteRead, http.client.RemoteDisconnected):
        raise CutShortError from None
    except (http.client.HTTPException, ValueError) as error:
        raise RefusedError(f"not an HTTP answer ({printable(str(error), 80)})") from None
    if len(set(re.findall(r"\d+", response.getheader("Content-Length", "")))) > 1:
        raise RefusedError("not an HTTP answer (it states two lengths)")
    if len(body) > cap:
        raise TooMuchError(f"a body of more than {cap} bytes is not judged")
    if response.length:
        raise CutShortError
    wire.free = not response.will_close
    return Reply(response.status, body, tuple(response.getheaders()))
