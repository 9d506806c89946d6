"""An API server and proxies on loopback that record who asked for what, and their kubeconfigs."""

import base64
import json
import re
import select
import socket
import socketserver
import ssl
import threading
from contextlib import suppress
from dataclasses import dataclass, field, replace
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from types import SimpleNamespace
from urllib.parse import unquote

import yaml

from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.cluster.queries.requests import KubeGet
from rke2_acceptance.cluster.transport.kube.user_kubeconfig import load_user_kubeconfig
from rke2_acceptance.cluster.transport.kubeconfig_client import KubeconfigClient
from selftests.cluster.transport.pki import Authority

PROXIED_NAME = "api.example.test"
"""A name that only the proxies resolve. They connect to nothing but loopback."""
TOKEN = "kubeconfig-user-x7k2m:hush4ttq9zw8c5vbn6"
PROXY_VARIABLES = ("HTTPS_PROXY", "HTTP_PROXY", "ALL_PROXY", "NO_PROXY")
V1 = "client.authentication.k8s.io/v1"
V1BETA1 = "client.authentication.k8s.io/v1beta1"
VERSION = {"major": "1", "minor": "34", "gitVersion": "v1.34.3+rke2r1"}
CLUSTER = load_inventory(Path(__file__).resolve().parents[3] / "inventories/examples/edge.yaml")


@dataclass(frozen=True)
class Seen:
    """The destination and the identity of a request, as the server and the proxy saw them."""

    host: str = "127.0.0.1"
    path: str = "/version"
    tls_name: str | None = None
    certificate: str = ""
    authorization: str = ""
    impersonation: dict = field(default_factory=dict)
    proxy: str = ""


@dataclass(frozen=True)
class Reply:
    """What the server sends."""

    status: int = 200
    body: bytes = json.dumps(VERSION).encode()
    content_type: str = "application/json"
    headers: dict = field(default_factory=dict)


def repr_without_certificates(value):
    """Return the `repr` without certificates, whose random text may contain any short word."""
    return re.sub(r"-----BEGIN CERTIFICATE-----[^-]*", "", repr(value))


def encode(data):
    return base64.b64encode(data).decode()


def decode_login(header):
    """Return an Authorization header, with a username and password decoded."""
    if header.startswith("Basic "):
        return f"Basic {base64.b64decode(header.removeprefix('Basic ')).decode()}"
    return header


class _Listener(socketserver.ThreadingTCPServer):
    daemon_threads = True
    request_queue_size = 64

    def __init__(self, site, handler, tls=None):
        super().__init__(("127.0.0.1", 0), handler)
        self.site = site
        self.tls = tls
        self.port = self.server_address[1]
        self.accepted = 0
        self.connections = []
        threading.Thread(target=self._accept_until_closed, daemon=True).start()

    def _accept_until_closed(self):
        with suppress(OSError):
            while True:
                self.process_request(*self.get_request())

    def finish_request(self, request, client_address):
        self.accepted += 1
        request.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with suppress(OSError):
            connection = self.tls.wrap_socket(request, server_side=True) if self.tls else request
            self.connections.append(connection)
            with connection:
                super().finish_request(connection, client_address)

    def drop_connections(self):
        for connection in self.connections:
            with suppress(OSError):
                socket.socket.shutdown(connection, socket.SHUT_RDWR)

    def stop(self):
        with suppress(OSError):
            self.socket.shutdown(socket.SHUT_RDWR)
        self.server_close()
        self.drop_connections()


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def log_message(self, *_):
        pass


class _ApiHandler(_Handler):
    def do_GET(self):
        site = self.server.site
        subject = (self.connection.getpeercert() or {}).get("subject")
        impersonation = {
            unquote(name.lower().removeprefix("impersonate-")): self.headers.get_all(name)
            for name in self.headers
            if name.lower().startswith("impersonate-")
        }
        seen = Seen(
            self.headers["Host"].removesuffix(f":{self.server.port}"),
            self.path.partition("?")[0],
            getattr(self.connection, "requested_name", None),
            subject[0][0][1] if subject else "",
            decode_login(self.headers.get("Authorization", "")),
            impersonation,
            site.tunnels.get(self.client_address[1], ""),
        )
        site.seen.append(seen)
        reply = site.respond(SimpleNamespace(seen=seen, target=self.path, headers=self.headers))
        if reply is None:
            self.close_connection = True
            return
        self.send_response_only(reply.status)
        headers = {"Content-Type": reply.content_type, "Content-Length": len(reply.body)}
        for name, value in (headers | reply.headers).items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(reply.body)


class _HttpProxyHandler(_Handler):
    def do_CONNECT(self):
        self.close_connection = True
        self.send_response_only(self.server.site.proxy_status)
        self.end_headers()
        if self.server.site.proxy_status == 200:
            scheme = "https" if self.server.tls else "http"
            login = decode_login(self.headers.get("Proxy-Authorization", ""))
            host, _, port = self.path.rpartition(":")
            label = f"{scheme} {login.removeprefix('Basic ')}"
            _relay(self.server.site, self.connection, host, int(port), label)


class _SocksHandler(socketserver.StreamRequestHandler):
    rbufsize = 0

    def handle(self):
        self.rfile.read(1)
        login = b""
        if 2 in self._read_field():
            self.wfile.write(b"\x05\x02")
            self.rfile.read(1)
            login = self._read_field() + b":" + self._read_field()
            self.wfile.write(b"\x01\x00")
        else:
            self.wfile.write(b"\x05\x00")
        is_name = self.rfile.read(4)[3] == 3
        host = self._read_field().decode() if is_name else socket.inet_ntoa(self.rfile.read(4))
        port = int.from_bytes(self.rfile.read(2))
        status = 0 if self.server.site.proxy_status == 200 else 5
        self.wfile.write(bytes([5, status, 0, 1]) + bytes(6))
        if not status:
            _relay(self.server.site, self.connection, host, port, f"socks5 {login.decode()}")

    def _read_field(self):
        return self.rfile.read(self.rfile.read(1)[0])


def _relay(site, client, host, port, label):
    """Connect the client to the API server, if that is what it asked for."""
    if host not in {PROXIED_NAME, "127.0.0.1"} or port not in {443, site.api.port}:
        return
    with socket.socket() as server:
        server.bind(("127.0.0.1", 0))
        site.tunnels[server.getsockname()[1]] = label.strip()
        server.connect(("127.0.0.1", site.api.port))
        while True:
            source = select.select([client, server], [], [])[0][0]
            data = source.recv(65536)
            if not data:
                return
            (server if source is client else client).sendall(data)


class KubeconfigSite:
    """The servers, and a directory that holds the user's files.

    Attributes:
        seen: What the API server has been asked.
        respond: Returns the `Reply` to a request, which has `seen`, `target` and `headers`.
            If it returns None, the server closes the connection.
        secrets: What the suite has registered for redaction.
    """

    def __init__(self, directory):
        self.directory = directory
        self.authority = Authority()
        self.alice = self.authority.issue("alice")
        self.seen = []
        self.secrets = []
        self.tunnels = {}
        self.proxy_status = 200
        self.respond = lambda _: Reply()
        self._listeners = []
        self._clients = []
        names = ["127.0.0.1", "localhost", "kubernetes", PROXIED_NAME]
        self.tls = self.authority.server_context(self.authority.issue("kube-apiserver", names))
        self.tls.verify_mode = ssl.CERT_OPTIONAL
        self.tls.sni_callback = lambda peer, name, _: setattr(peer, "requested_name", name)
        self.api = self._listen(_ApiHandler, self.tls)
        self.url = f"https://127.0.0.1:{self.api.port}"

    def start_proxy(self, scheme, login=""):
        """Start a proxy and return its URL."""
        handler = _SocksHandler if scheme == "socks5" else _HttpProxyHandler
        proxy = self._listen(handler, self.tls if scheme == "https" else None)
        return f"{scheme}://{login and login + '@'}127.0.0.1:{proxy.port}"

    def build_document(self, cluster=None, user=None, name="default"):
        """Return a kubeconfig with a token. `cluster` changes fields, and None removes one."""
        authority = encode(self.authority.certificate)
        fields = {"server": self.url, "certificate-authority-data": authority} | (cluster or {})
        fields = {key: value for key, value in fields.items() if value is not None}
        return {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": name, "cluster": fields}],
            "users": [{"name": name, "user": {"token": TOKEN} if user is None else user}],
            "contexts": [{"name": name, "context": {"cluster": name, "user": name}}],
            "current-context": name,
        }

    def embed_certificate(self, pair=None):
        """Return the fields of a user with a client certificate, by default Alice's."""
        pair = pair or self.alice
        return {
            "client-certificate-data": encode(pair.certificate),
            "client-key-data": encode(pair.key),
        }

    def write(self, name, content):
        """Write bytes, text or a YAML document below the directory, and return the path."""
        path = self.directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        if isinstance(content, dict):
            content = yaml.safe_dump(content)
        path.write_bytes(content.encode() if isinstance(content, str) else content)
        return str(path)

    def write_kubeconfig(self, cluster=None, user=None):
        return self.write("config", self.build_document(cluster, user))

    def write_plugin(self, script, name="bin/plugin", **fields):
        """Write a shell script, and return the fields of a user who logs in with it."""
        path = self.write(name, f"#!/bin/sh\n{script}\n")
        (self.directory / name).chmod(0o700)
        return {"exec": {"apiVersion": V1BETA1, "command": path} | fields}

    def load(self, cluster=None, user=None):
        return load_user_kubeconfig(self.write_kubeconfig(cluster, user), None, self.secrets.append)

    def connect(self, kubeconfig=None, **limits):
        """Return a client, which is closed with the site."""
        cluster = replace(CLUSTER, limits=replace(CLUSTER.limits, **limits))
        self._clients.append(KubeconfigClient(cluster, kubeconfig or self.load()))
        return self._clients[-1]

    def close(self):
        for client in self._clients:
            client.close()
        for listener in self._listeners:
            listener.stop()

    def _listen(self, handler, tls=None):
        self._listeners.append(_Listener(self, handler, tls))
        return self._listeners[-1]


def get(client, path="/version", limit=20):
    """Send one read without the cache, and return its result."""
    return client.send_uncached(KubeGet(path, limit))


def build_status(code, message, headers=None, **fields):
    """Return a failure as the API server reports it."""
    document = {"kind": "Status", "status": "Failure", "message": message, "code": code} | fields
    return Reply(code, json.dumps(document).encode(), headers=headers or {})


def print_credential(api_version=V1BETA1, **status):
    """Return a shell command that prints an ExecCredential. Variables in it are expanded."""
    document = json.dumps({"kind": "ExecCredential", "apiVersion": api_version, "status": status})
    return f"cat <<END\n{document}\nEND"
