"""A configurable TLS server for `/readyz`, and its certificates."""

import asyncio
import ssl
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta

from rke2_acceptance.lab.model.pki import Pki
from rke2_acceptance.lab.model.seed import Seed
from selftests.cluster.transport.loop import BACKGROUND

OK = (200, b"ok")
VIP = "10.72.0.20"
PORT = 6443


@dataclass(frozen=True)
class Certificates:
    """The TLS contexts of both sides. The server requires a client certificate."""

    server: ssl.SSLContext
    client: ssl.SSLContext
    foreign: ssl.SSLContext

    @classmethod
    def issue(cls, folder):
        pki = Pki(Seed(b"drills", datetime.now(UTC) - timedelta(hours=1)))

        def write_pem(name, issued):
            path = folder / name
            path.write_bytes(issued.certificate + issued.key)
            return path

        def serving(name, *, foreign=False):
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(
                write_pem(name, pki.issue_serving_certificate(name, (VIP,), use_foreign_ca=foreign))
            )
            context.load_verify_locations(cadata=pki.client_ca.certificate.decode())
            context.verify_mode = ssl.CERT_REQUIRED
            return context

        client = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        client.load_verify_locations(cadata=pki.server_ca.certificate.decode())
        client.load_cert_chain(write_pem("admin", pki.issue_admin_certificate()))
        return cls(serving("server"), client, serving("foreign", foreign=True))


@dataclass
class ReadyzServer:
    """A server that responds to each request with `answer`, over persistent connections.

    Attributes:
        held: Responses are delayed while this event is clear.
        ending: What happens to the connection: "keep" it, "close" it after the response, or "drop"
            it without a response.
        requests: The number of requests received.
    """

    context: ssl.SSLContext
    answer: tuple[int, bytes] = OK
    ending: str = "keep"
    requests: int = 0
    held: asyncio.Event = field(default_factory=asyncio.Event)
    server: asyncio.Server | None = None
    _forgotten: list[asyncio.Event] = field(default_factory=list)
    _writers: set[asyncio.StreamWriter] = field(default_factory=set)

    @property
    def port(self):
        assert self.server is not None
        return int(self.server.sockets[0].getsockname()[1])

    def start(self):
        self.release()
        self.server = BACKGROUND.run(
            asyncio.start_server(self._serve, "127.0.0.1", 0, ssl=self.context)
        )
        return self

    def stop(self):
        if self.server is not None:
            BACKGROUND.call(self.server.close)
        self.drop()
        for event in self._forgotten:
            BACKGROUND.call(event.set)

    def hold(self):
        BACKGROUND.call(self.held.clear)

    def release(self):
        BACKGROUND.call(self.held.set)

    def forget(self):
        """Respond to new requests, but leave the waiting ones until the server stops."""

        def replace():
            self._forgotten.append(self.held)
            self.held = asyncio.Event()
            self.held.set()

        BACKGROUND.call(replace)

    def drop(self):
        """Reset every connection."""

        def abort():
            for writer in self._writers:
                writer.transport.abort()
            self._writers.clear()

        BACKGROUND.call(abort)

    async def _serve(self, reader, writer):
        self._writers.add(writer)
        try:
            while await self._exchange(reader, writer):
                pass
        except ConnectionError, asyncio.IncompleteReadError, ssl.SSLError:
            pass
        finally:
            self._writers.discard(writer)
            writer.close()

    async def _exchange(self, reader, writer):
        request = await reader.readuntil(b"\r\n\r\n")
        assert request.startswith(b"GET /readyz HTTP/1.1\r\nHost: 10.72.0.20:6443\r\n")
        self.requests += 1
        await self.held.wait()
        ending = self.ending
        if ending == "drop":
            return False
        status, body = self.answer
        writer.write(f"HTTP/1.1 {status} X\r\nContent-Length: {len(body)}\r\n\r\n".encode() + body)
        await writer.drain()
        return ending == "keep" and b"Connection: keep-alive" in request
