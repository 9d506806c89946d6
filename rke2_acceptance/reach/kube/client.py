"""The kubernetes client's lean path over wires of our own.

`ApiClient` serializes and sends, urllib3 speaks HTTP and keeps connections; typed models, retries,
redirects, proxies, time-outs and key files of either play no part (ADR 0009).
"""

from __future__ import annotations

import contextlib
import http.client
import json
import logging
import queue
import threading
from typing import TYPE_CHECKING, Any, cast

import urllib3
from kubernetes.client import ApiClient, Configuration
from urllib3.connection import HTTPSConnection
from urllib3.connectionpool import HTTPSConnectionPool
from urllib3.exceptions import HTTPError

from rke2_acceptance.reach.errors import LinkError, RefusedError
from rke2_acceptance.reach.text import printable

if TYPE_CHECKING:
    import socket
    from collections.abc import Callable

    from rke2_acceptance.reach.deadline import Deadline
    from rke2_acceptance.reach.kube.wire import Wire

    Dial = Callable[[Deadline, int], Wire]

_HEADERS = 64 * 1024
_PATCH = "application/merge-patch+json"
_CUT_SHORT = "the connection was closed before an answer was complete"


# What it logs is remote text as it came; what an operator needs is in the sentences of errors.
logging.getLogger("urllib3").setLevel(logging.CRITICAL + 1)


class Client:
    """Sends each request exactly once, over a kept connection if one is free.

    Args:
        server: the URL of the API.
        dial: makes a connection that keeps a deadline and an allowance of bytes.
        kept: connections that are kept for later requests.
    """

    def __init__(self, server: str, dial: Dial, kept: int) -> None:
        self._server = server
        self._at_work = threading.local()
        configuration = Configuration(host=server)
        configuration.proxy = None
        configuration.retries = False
        self._api = ApiClient(configuration)
        self._manager = _Manager(self._dial, self._at_work, kept)
        self._api.rest_client.pool_manager = self._manager
        self._dial_wire = dial

    def send(
        self,
        method: str,
        path: str,
        deadline: Deadline,
        cap: int,
        body: str | None = None,
        *,
        content_type: str | None = None,
    ) -> tuple[int, bytes]:
        """Status and body of the answer, whatever they are; `cap` bytes it may have.

        Raises:
            RefusedError: what answers is no API, or hangs up.
            LinkError: no complete answer.
        """
        self._at_work.sent = False
        self._at_work.deadline = deadline
        self._at_work.allowance = cap + _HEADERS
        headers = {"Accept": "application/json"}
        if body is not None:
            usual = _PATCH if method == "PATCH" else "application/json"
            headers["Content-Type"] = content_type or usual
        document = None if body is None else json.loads(body)
        serialized = self._api.param_serialize(
            method, path, header_params=headers, body=document, auth_settings=[]
        )
        try:
            reply = self._api.call_api(*serialized).response
            return reply.status, self._read(reply)
        except (RefusedError, LinkError):
            self._manager.clear()
            raise
        except (HTTPError, http.client.HTTPException, OSError, ValueError) as error:
            self._manager.clear()
            raise RefusedError(_said(error)) from None

    @property
    def sent(self) -> bool:
        """Whether this thread's last request may have reached the API."""
        return bool(self._at_work.sent)

    def drop(self) -> None:
        """Keep no connection: what is asked next goes to whoever has the address then."""
        self._manager.clear()

    def take(self) -> Wire | None:
        """A kept connection that is free, for good; None if there is none."""
        pool = self._manager.connection_from_url(self._server)
        with contextlib.suppress(queue.Empty):
            connection = pool.pool.get(block=False) if pool.pool else None
            if connection is not None and connection.is_connected:
                wire = cast("Wire", connection.sock)
                connection.sock = None
                return wire
        return None

    def _read(self, reply: urllib3.BaseHTTPResponse) -> bytes:
        try:
            body = reply.read(decode_content=False)
        except BaseException:
            reply.close()
            raise
        reply.release_conn()
        return body

    def _dial(self) -> Wire:
        return self._dial_wire(self._at_work.deadline, self._at_work.allowance)


class _Manager(urllib3.PoolManager):
    """Hands out one pool of our connections, whatever the URL says."""

    def __init__(self, dial: Callable[[], Wire], at_work: threading.local, kept: int) -> None:
        super().__init__(maxsize=kept, block=False)
        self._pool = _pool(dial, at_work)
        self.pool_classes_by_scheme = {"https": self._pool}

    def urlopen(  # type: ignore[override]
        self, method: str, url: str, **kw: Any
    ) -> urllib3.BaseHTTPResponse:
        kw |= {"retries": False, "redirect": False, "timeout": None}
        return super().urlopen(method, url, **kw)


def _pool(dial: Callable[[], Wire], at_work: threading.local) -> type[HTTPSConnectionPool]:
    class Connection(HTTPSConnection):
        """A connection whose socket is a wire."""

        def connect(self) -> None:
            self.sock = cast("socket.socket", dial())
            self.is_verified = True

        def request(self, *args: Any, **kw: Any) -> None:
            wire = cast("Wire", self.sock)
            wire.deadline, wire.allowance = at_work.deadline, at_work.allowance
            at_work.sent = True
            super().request(*args, **kw)

        @property
        def is_connected(self) -> bool:
            return self.sock is not None and cast("Wire", self.sock).usable

    class Pool(HTTPSConnectionPool):
        ConnectionCls = Connection

    return Pool


def _said(error: Exception) -> str:
    inner = error.args[-1] if error.args and isinstance(error.args[-1], Exception) else error
    if isinstance(inner, http.client.IncompleteRead | ConnectionError | EOFError):
        return _CUT_SHORT
    return f"not an HTTP answer ({printable(str(inner), 80)})"
