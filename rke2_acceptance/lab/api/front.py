"""The TLS front of the control planes' APIs: certificates of the design, HTTP by aiohttp."""

import asyncio
import contextlib
import socket
import ssl
import tempfile
from collections.abc import Callable
from importlib import import_module
from pathlib import Path

from aiohttp import web

from rke2_acceptance.lab.api import lists, paths, websocket
from rke2_acceptance.lab.api import server as apiserver
from rke2_acceptance.lab.api.paths import Target
from rke2_acceptance.lab.api.rules import ApiRule, forbidden
from rke2_acceptance.lab.api.statuses import Answer, StatusError
from rke2_acceptance.lab.model import layout
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.pki import Client, client_of
from rke2_acceptance.lab.shell.commands import CommandLog
from rke2_acceptance.lab.shell.interpreter import Shell
from rke2_acceptance.lab.ssh.hosts import Stage
from rke2_acceptance.lab.tools.curl import certificate_names

# X509_V_FLAG_NO_CHECK_TIME. kube-apiserver takes any client certificate in the handshake and
# answers 401 to an expired one; OpenSSL would break the handshake off.
_NO_CHECK_TIME = 0x200000
_TOO_BUSY = (429, 503)


class ApiFront:
    """Speaks TLS and HTTP on sockets that lead to a control plane's port 6443."""

    def __init__(self, stage: Stage, log: CommandLog, folder: Path) -> None:
        self._stage = stage
        self._log = log
        self._folder = folder  # for the moment in which `ssl` reads a key from a file
        self._contexts: dict[tuple[str, tuple[str, ...], bool], ssl.SSLContext] = {}
        self._servers: dict[str, Callable[[], asyncio.Protocol]] = {}

    def warm_up(self) -> None:
        """Import what the first request would otherwise wait for."""
        import_module("aiohttp.web")

    async def serve(self, name: str, sock: socket.socket) -> None:
        """Serve one connection to that control plane's API."""
        keep = asyncio.create_task(self._handshake(name, sock))
        keep.add_done_callback(lambda task: task.exception())

    async def _handshake(self, name: str, sock: socket.socket) -> None:
        with contextlib.suppress(OSError, ssl.SSLError):
            await asyncio.get_running_loop().connect_accepted_socket(
                self._server(name), sock, ssl=self._context(name)
            )

    def _server(self, name: str) -> Callable[[], asyncio.Protocol]:
        if name not in self._servers:
            # Imported when the first connection comes: it takes as long as the whole lab's start.
            from aiohttp import web  # noqa: PLC0415

            async def handle(request: web.BaseRequest) -> web.StreamResponse:
                try:
                    return await self._answer(name, request)
                except ConnectionError:
                    # The client is gone; nobody sees this.
                    return web.Response()

            # What a client has given up waiting for is given up here, too.
            self._servers[name] = web.Server(handle, access_log=None, handler_cancellation=True)
        return self._servers[name]

    async def _answer(self, name: str, request: web.BaseRequest) -> web.StreamResponse:
        body, method, path = await request.read(), request.method, request.path_qs
        line = f"{method} {path}"
        rules = [rule for rule in self._stage.world.api_rules if rule.applies(line)]
        if delay := sum(rule.after for rule in rules):
            await asyncio.sleep(delay)
        world = self._stage.world
        host, client, target = world.hosts[name], _client(request), paths.target(path)
        if any(rule.compacts for rule in rules):
            lists.forget(world.objects_of(host))
        answer = _decreed(rules, method, target, client)
        runs = not answer and target and (target.resource.kind, target.part) == ("Pod", "exec")
        runs = runs and "Impersonate-User" not in request.headers
        if target and runs and client and client.valid and world.etcd_serves(host):
            try:
                return await self._execute(host, request, target, rules)
            except StatusError as error:
                answer = error.answer
        answer = answer or apiserver.answer(
            world, host, method, path, client, body=body, headers=request.headers.items()
        )
        self._log.write(name, line, answer.status, [] if answer.known else [f"API {path}"])
        return await self._send(request, answer, rules)

    async def _execute(
        self, host: Host, request: web.BaseRequest, target: Target, rules: list[ApiRule]
    ) -> web.StreamResponse:
        from aiohttp import web  # noqa: PLC0415

        shell = Shell.login(self._stage.world, host, layout.USER)
        pod = websocket.pod_of(shell.world, host, target, request.headers.get("Upgrade", ""))
        socket = web.WebSocketResponse(protocols=websocket.PROTOCOLS)
        await socket.prepare(request)
        rc, cut = None, any(rule.cuts for rule in rules)
        try:
            rc = await websocket.serve(socket, shell, pod, target, status=not cut)
        finally:
            where = f"{target.namespace}/{target.name} -c {target.asked('container')}"
            line = f"exec {where} -- {' '.join(target.query['command'])}"
            self._log.write(host.name, line, rc, shell.journal.mysteries)
        if cut and request.transport is not None:
            request.transport.close()
        else:
            await socket.close()
        return socket

    async def _send(
        self, request: web.BaseRequest, answer: Answer, rules: list[ApiRule]
    ) -> web.StreamResponse:
        from aiohttp import web  # noqa: PLC0415

        body = answer.body.encode()
        headers = {
            "Audit-Id": self._stage.world.seed.uuid("audit", request.path_qs),
            "Content-Type": answer.content_type,
            "Content-Length": str(len(body)),
        }
        if answer.status in _TOO_BUSY:
            headers["Retry-After"] = "1"
        response = web.StreamResponse(status=answer.status, headers=headers)
        await response.prepare(request)
        if any(rule.cuts for rule in rules) and request.transport is not None:
            await response.write(body[: len(body) // 2])
            request.transport.close()
            return response
        drip = max((rule.drip for rule in rules), default=0.0)
        for piece in [bytes([byte]) for byte in body] if drip else [body]:
            await response.write(piece)
            await asyncio.sleep(drip)
        await response.write_eof()
        return response

    def _context(self, name: str) -> ssl.SSLContext:
        world = self._stage.world
        host = world.hosts[name]
        names = host.certificate_names or certificate_names(host)
        key = (name, names, host.certificate_foreign)
        if key not in self._contexts:
            issued = world.pki.serving(name, names, foreign=host.certificate_foreign)
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.verify_mode = ssl.CERT_OPTIONAL
            context.verify_flags = ssl.VerifyFlags(_NO_CHECK_TIME)
            context.load_verify_locations(cadata=world.pki.client_ca.certificate.decode())
            with tempfile.NamedTemporaryFile(dir=self._folder) as file:
                file.write(issued.certificate + issued.key)
                file.flush()
                context.load_cert_chain(file.name)
            self._contexts[key] = context
        return self._contexts[key]


def _client(request: web.BaseRequest) -> Client | None:
    transport = request.transport
    connection = transport.get_extra_info("ssl_object") if transport else None
    der = connection.getpeercert(binary_form=True) if connection else None
    return client_of(ssl.DER_cert_to_PEM_cert(der).encode()) if der else None


def _decreed(
    rules: list[ApiRule], method: str, target: Target | None, client: Client | None
) -> Answer | None:
    """What a rule makes of the request, whatever the model says."""
    for rule in rules:
        if rule.forbids and target and client:
            return forbidden(target, method, client)
        if rule.answer:
            return rule.answer
    return None
