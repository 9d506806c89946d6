"""A test site with both admin credentials and a fake Kubernetes API at the VIP."""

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

from rke2_acceptance.cluster.queries.requests import (
    ApiGet,
    ConnectionRejected,
    KubeChange,
    KubeExec,
    KubeGet,
    NoResponse,
)
from rke2_acceptance.cluster.transport.kube import bastion_kubeconfig
from rke2_acceptance.cluster.transport.kube.kubeconfig import READ_RKE2_YAML_COMMAND
from rke2_acceptance.cluster.transport.remote_client import RemoteClient
from selftests.cluster.transport.pki import Authority, kubeconfig
from selftests.cluster.transport.sockets import RawServer

VIP = "10.72.0.20"
SERVER = f"https://{VIP}:6443"
ETCD = ("kube-system", "etcd-rke-cp01", "etcd")


@dataclass
class ReceivedRequest:
    """A request that the fake API received, with methods to respond to it."""

    head: bytes
    body: bytes
    writer: asyncio.StreamWriter

    @property
    def line(self):
        """Return the method and path, such as `GET /api/v1/nodes`."""
        return self.head.split(b" HTTP/1.1", 1)[0].decode()

    async def write(self, data):
        """Send bytes."""
        self.writer.write(data)
        await self.writer.drain()

    async def respond(self, body, status=200, extra=""):
        """Send a complete response. A body that is not bytes is sent as JSON."""
        content = body if isinstance(body, bytes) else json.dumps(body).encode()
        head = f"HTTP/1.1 {status} X\r\nContent-Length: {len(content)}\r\n{extra}\r\n"
        await self.write(head.encode() + content)

    async def upgrade(self, protocol="v5.channel.k8s.io"):
        """Accept the WebSocket upgrade."""
        key = re.search(rb"Sec-WebSocket-Key: (\S+)", self.head)
        guid = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11"
        accept = base64.b64encode(hashlib.sha1(key[1] + guid).digest()).decode()
        await self.write(
            "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
            f"Sec-WebSocket-Accept: {accept}\r\nSec-WebSocket-Protocol: {protocol}\r\n\r\n".encode()
        )

    async def frame(self, data, opcode=2, *, final=True):
        """Send one frame."""
        size = len(data)
        length = bytes([size]) if size < 126 else b"\x7f" + size.to_bytes(8, "big")
        await self.write(bytes([opcode | (0x80 if final else 0)]) + length + data)

    async def status(self, value):
        """Send a program's status."""
        await self.frame(b"\x03" + json.dumps(value).encode())

    async def send_close(self):
        """Send a close frame."""
        await self.frame(b"\x03\xe8", opcode=8)


SUCCESS = {"metadata": {}, "status": "Success"}


def exit_code(code):
    """Return the exec status of a command that exited with this code."""
    causes = [{"reason": "ExitCode", "message": code}]
    return {"status": "Failure", "reason": "NonZeroExitCode", "details": {"causes": causes}}


class KubeApi(RawServer):
    """A keep-alive HTTPS server with a handler. `peak` is the most concurrent requests."""

    def __init__(self, context, handler):
        super().__init__([self._http], context)
        self.handler, self.requests, self.request_received = handler, [], threading.Event()
        self.now = self.peak = 0

    @property
    def lines(self):
        return [received.line for received in self.requests]

    async def _http(self, reader, writer):
        with contextlib.suppress(ssl.SSLError, asyncio.IncompleteReadError):
            while head := await reader.readuntil(b"\r\n\r\n"):
                size = re.search(rb"(?i)content-length: (\d+)", head)
                received = ReceivedRequest(
                    head, await reader.readexactly(int(size[1]) if size else 0), writer
                )
                self.requests.append(received)
                self.request_received.set()
                self.now += 1
                self.peak = max(self.peak, self.now)
                try:
                    await self.handler(received)
                finally:
                    self.now -= 1


class KubeSite:
    """A site with a kubeconfig and the servers that its VIP forwards to."""

    def __init__(self, site):
        self.site, self.authority, self.registered_secrets, self.servers = site, Authority(), [], []
        self.admin = self.authority.issue("system:admin")
        self.read_command = bastion_kubeconfig.build_kubeconfig_request(site.base).command
        self.install_kubeconfig()

    @property
    def read_count(self):
        """Return how often the kubeconfig was read."""
        return self.site.bastion.commands.count(self.read_command)

    def install_kubeconfig(
        self, head=b"600 ubuntu regular file\n", content=None, server=SERVER, rc=0, stderr=b""
    ):
        """Put the kubeconfig on the bastion, and rke2.yaml on cp01."""
        build_kubeconfig = partial(kubeconfig, self.authority.certificate, self.admin)
        bastion_content, node_content = (
            (build_kubeconfig(server), build_kubeconfig())
            if content is None
            else (content, content)
        )
        self.site.bastion.answers[self.read_command] = (rc, head + bastion_content, stderr)
        self.site.cp01.answers[READ_RKE2_YAML_COMMAND] = (0, node_content, b"")

    def serve(self, handler, pair=None):
        pair = pair or self.authority.issue("kube-apiserver", [VIP])
        return self.forward_vip_to(KubeApi(self.authority.server_context(pair), handler))

    def forward_vip_to(self, server):
        self.servers.append(server.start())
        self.site.bastion.forwards[VIP, 6443] = server.port
        return server

    def check(self, client=None, limit=30):
        """Send a health check with rke2.yaml and return the result."""
        return self.send(ApiGet(VIP, "/readyz", limit), client)

    def client(self, **limits):
        """Return a client that connects through the bastion."""
        link = self.site.link(**limits)
        return RemoteClient(link.cluster, link, register_secret=self.registered_secrets.append)

    def connected_client(self, **limits):
        """Return a client that has logged in and read its credentials.

        A short timeout of a later request then excludes that work.
        """
        client = self.client(**limits)
        self.serve(responding_with(extra="Connection: close\r\n"))
        self.get("/version", client=client)
        self.send(ApiGet(VIP, "/livez", 30), client)
        return client

    def send(self, request, client=None, **limits):
        """Send one request and return the result."""
        return (client or self.client(**limits)).send([request])[request]

    def get(self, path="/api/v1/nodes", limit=30, client=None):
        """Send a GET and return the result."""
        return self.send(KubeGet(path, limit), client)

    def change(self, method, path, body=None, limit=30, client=None):
        """Send a write request and return the result."""
        document = None if body is None else json.dumps(body)
        return self.send(KubeChange(method, path, limit, document), client)

    def execute(self, *argv, limit=30, client=None):
        """Run a command in the etcd container and return the result."""
        return self.send(KubeExec(*ETCD, argv or ("etcdctl",), limit), client)


def responding_with(body=b"{}", status=200, extra=""):
    return lambda received: received.respond(body, status, extra)


def assert_no_response(result, *phrases, kind=NoResponse):
    assert isinstance(result, kind), result
    assert all(phrase in result.reason for phrase in phrases), result.reason
    return result


def assert_rejected(result, *phrases):
    return assert_no_response(result, *phrases, kind=ConnectionRejected)


def saying(data):
    """Return a handler that sends these bytes and disconnects."""

    async def handler(received):
        await received.write(data)
        received.writer.close()

    return handler


async def silent(_asked):
    """Never respond."""
    await asyncio.sleep(3600)
