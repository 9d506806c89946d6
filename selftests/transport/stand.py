"""A site with both credentials, and an API of the test at the VIP."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import hashlib
import json
import re
import ssl
import threading
from dataclasses import dataclass
from functools import partial

from rke2_acceptance.queries.requests import (
    ApiGet,
    ConnectionRejected,
    KubeChange,
    KubeExec,
    KubeGet,
    NoResponse,
)
from rke2_acceptance.transport.kube import bastion_kubeconfig
from rke2_acceptance.transport.kube.kubeconfig import READ_RKE2_YAML_COMMAND
from rke2_acceptance.transport.remote_client import RemoteClient
from selftests.transport.pki import Authority, kubeconfig
from selftests.transport.sockets import RawServer

VIP = "10.72.0.20"
SERVER = f"https://{VIP}:6443"
ETCD = ("kube-system", "etcd-rke-cp01", "etcd")


@dataclass
class Asked:
    """One request as the API got it, and the way to answer."""

    head: bytes
    body: bytes
    writer: asyncio.StreamWriter

    @property
    def line(self):
        """`GET /api/v1/nodes`."""
        return self.head.split(b" HTTP/1.1", 1)[0].decode()

    async def say(self, data):
        """Send bytes."""
        self.writer.write(data)
        await self.writer.drain()

    async def answer(self, body, status=200, extra=""):
        """Send a whole answer; what is not bytes is sent as JSON."""
        content = body if isinstance(body, bytes) else json.dumps(body).encode()
        head = f"HTTP/1.1 {status} X\r\nContent-Length: {len(content)}\r\n{extra}\r\n"
        await self.say(head.encode() + content)

    async def upgrade(self, protocol="v5.channel.k8s.io"):
        """Agree to speak WebSocket."""
        key = re.search(rb"Sec-WebSocket-Key: (\S+)", self.head)
        guid = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11"
        accept = base64.b64encode(hashlib.sha1(key[1] + guid).digest()).decode()
        await self.say(
            "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
            f"Sec-WebSocket-Accept: {accept}\r\nSec-WebSocket-Protocol: {protocol}\r\n\r\n".encode()
        )

    async def frame(self, data, opcode=2, *, final=True):
        """Send one frame."""
        size = len(data)
        length = bytes([size]) if size < 126 else b"\x7f" + size.to_bytes(8, "big")
        await self.say(bytes([opcode | (0x80 if final else 0)]) + length + data)

    async def status(self, value):
        """Send a program's status."""
        await self.frame(b"\x03" + json.dumps(value).encode())

    async def goodbye(self):
        """Send a close frame."""
        await self.frame(b"\x03\xe8", opcode=8)


SUCCESS = {"metadata": {}, "status": "Success"}


def exit_code(code):
    """The status of a program that ended with that code."""
    causes = [{"reason": "ExitCode", "message": code}]
    return {"status": "Failure", "reason": "NonZeroExitCode", "details": {"causes": causes}}


class KubeApi(RawServer):
    """Keeps connections and answers what it is told; `most` requests were at work at once."""

    def __init__(self, context, handler):
        super().__init__([self._http], context)
        self.handler, self.asked, self.met = handler, [], threading.Event()
        self.now = self.most = 0

    @property
    def lines(self):
        return [asked.line for asked in self.asked]

    async def _http(self, reader, writer):
        with contextlib.suppress(ssl.SSLError, asyncio.IncompleteReadError):
            while head := await reader.readuntil(b"\r\n\r\n"):
                size = re.search(rb"(?i)content-length: (\d+)", head)
                asked = Asked(head, await reader.readexactly(int(size[1]) if size else 0), writer)
                self.asked.append(asked)
                self.met.set()
                self.now += 1
                self.most = max(self.most, self.now)
                try:
                    await self.handler(asked)
                finally:
                    self.now -= 1


class KubeStand:
    """The site, its kubeconfig, and whom it leads to."""

    def __init__(self, site):
        self.site, self.authority, self.learnt, self.servers = site, Authority(), [], []
        self.admin = self.authority.issue("system:admin")
        self.reading = bastion_kubeconfig.build_kubeconfig_request(site.base).command
        self.give()

    @property
    def readings(self):
        """How often it was read."""
        return self.site.bastion.commands.count(self.reading)

    def give(
        self, head=b"600 ubuntu regular file\n", content=None, server=SERVER, rc=0, stderr=b""
    ):
        """Put the kubeconfig on the bastion, and rke2.yaml on cp01."""
        made = partial(kubeconfig, self.authority.certificate, self.admin)
        there, original = (made(server), made()) if content is None else (content, content)
        self.site.bastion.answers[self.reading] = (rc, head + there, stderr)
        self.site.cp01.answers[READ_RKE2_YAML_COMMAND] = (0, original, b"")

    def serve(self, handler, pair=None):
        pair = pair or self.authority.issue("kube-apiserver", [VIP])
        return self.lead_to(KubeApi(self.authority.server_context(pair), handler))

    def lead_to(self, server):
        self.servers.append(server.start())
        self.site.bastion.forwards[VIP, 6443] = server.port
        return server

    def check(self, client=None, limit=5):
        """The answer to a health check, asked with rke2.yaml."""
        return self.ask(ApiGet(VIP, "/readyz", limit), client)

    def client(self, **limits):
        """Asks through the bastion."""
        link = self.site.link(**{"command": 5, **limits})
        return RemoteClient(link.cluster, link, register_secret=self.learnt.append)

    def ask(self, request, client=None, **limits):
        """The answer to one request."""
        return (client or self.client(**limits)).ask([request])[request]

    def get(self, path="/api/v1/nodes", limit=5, client=None):
        """The answer to a GET."""
        return self.ask(KubeGet(path, limit), client)

    def change(self, method, path, body=None, limit=5):
        """The answer to a write."""
        document = None if body is None else json.dumps(body)
        return self.ask(KubeChange(method, path, limit, document))

    def execute(self, *argv, limit=5, client=None):
        """The answer to a program in the etcd container."""
        return self.ask(KubeExec(*ETCD, argv or ("etcdctl",), limit), client)


def answering(body=b"{}", status=200, extra=""):
    return lambda asked: asked.answer(body, status, extra)


def unanswered(answer, *words, kind=NoResponse):
    assert isinstance(answer, kind), answer
    assert all(word in answer.reason for word in words), answer.reason
    return answer


def turned_away(answer, *words):
    return unanswered(answer, *words, kind=ConnectionRejected)


def saying(data):
    """Says these bytes and hangs up."""

    async def handler(asked):
        await asked.say(data)
        asked.writer.close()

    return handler


async def silent(_asked):
    """Never answers."""
    await asyncio.sleep(3600)
