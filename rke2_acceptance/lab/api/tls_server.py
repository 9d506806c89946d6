"""The HTTPS server in front of the simulated API servers, with the WebSocket of exec requests."""

import asyncio
import contextlib
import json
import socket
import ssl
import tempfile
from collections.abc import Callable
from http import HTTPStatus
from importlib import import_module
from pathlib import Path

lazy from aiohttp import web

from rke2_acceptance.lab.api import protocol, server
from rke2_acceptance.lab.api import server as apiserver
from rke2_acceptance.lab.api.protocol import (
    PLAIN_TEXT_CONTENT_TYPE,
    ApiResponse,
    RequestTarget,
    StatusError,
    bad_request_error,
    build_failure_response,
    require_existing_object,
)
from rke2_acceptance.lab.api.rules import ApiFaultRule, build_forbidden_response
from rke2_acceptance.lab.cluster import logs
from rke2_acceptance.lab.components.pods.in_container import (
    ExecStartError,
    require_container_host,
    run_in_pod,
)
from rke2_acceptance.lab.model.pki import ClientIdentity, parse_client_identity
from rke2_acceptance.lab.shell.interpreter import Shell
from rke2_acceptance.lab.shell.streams import Streams
lazy from rke2_acceptance.lab.api.objects import KubeObject
lazy from rke2_acceptance.lab.command_log import CommandLog
lazy from rke2_acceptance.lab.model.host import Host
lazy from rke2_acceptance.lab.model.world import World, WorldProvider

_EXEC_SUBPROTOCOLS = ("v5.channel.k8s.io", "v4.channel.k8s.io")
_STDOUT_CHANNEL, _STDERR_CHANNEL, _STATUS_CHANNEL = b"\1", b"\2", b"\3"
_MAX_FRAME_BYTES = 32 * 1024

# X509_V_FLAG_NO_CHECK_TIME. kube-apiserver accepts any client certificate in the handshake and
# responds 401 to an expired one, whereas OpenSSL would abort the handshake.
_NO_CHECK_TIME = 0x200000


def _require_exec_pod(
    world: World, host: Host, target: RequestTarget, upgrade_header: str
) -> KubeObject:
    """Return the pod of an exec request, or raise `StatusError` if the API rejects it."""
    pod = require_existing_object(world.get_host_store(host), "Pod", target.namespace, target.name)
    if not target.get_parameter("command"):
        raise bad_request_error("you must specify at least one command for the container")
    container = logs.resolve_container_name(pod, target.get_parameter("container"))
    if upgrade_header.lower() != "websocket":
        raise bad_request_error("unable to upgrade: missing upgrade headers in request")
    try:
        require_container_host(world, pod, container)
    except ExecStartError as error:
        raise StatusError(error.code or 500, error.reason, str(error)) from None
    return pod


async def _serve_exec_session(
    socket: web.WebSocketResponse,
    shell: Shell,
    pod: KubeObject,
    target: RequestTarget,
    *,
    send_status: bool,
) -> int | None:
    """Run the command in the pod and send its output to the client.

    Return the exit status, or None if the command did not run to completion. The client receives
    the status only if `send_status` is true.
    """
    streams, container = Streams(), target.get_parameter("container")
    command_task = asyncio.create_task(
        run_in_pod(shell, streams, pod, container, target.query["command"])
    )
    disconnect_task = asyncio.create_task(_wait_until_closed(socket))
    try:
        await asyncio.wait({command_task, disconnect_task}, return_when=asyncio.FIRST_COMPLETED)
        if not command_task.done():
            return None
        try:
            rc, status_json = (
                command_task.result(),
                json.dumps(_build_exit_status(command_task.result())),
            )
        except ExecStartError as error:
            rc, status_json = None, build_failure_response(500, error.reason, str(error)).body
        for channel, data in ((_STDOUT_CHANNEL, streams.out), (_STDERR_CHANNEL, streams.err)):
            for start in range(0, len(data), _MAX_FRAME_BYTES):
                await socket.send_bytes(channel + data[start : start + _MAX_FRAME_BYTES])
        if send_status:
            await socket.send_bytes(_STATUS_CHANNEL + status_json.encode())
        return rc
    finally:
        command_task.cancel()
        disconnect_task.cancel()
        await asyncio.gather(command_task, disconnect_task, return_exceptions=True)


def _build_exit_status(rc: int) -> KubeObject:
    """Build the Kubernetes Status object that reports a pod command's exit code."""
    failed = {
        "status": "Failure",
        "message": f"command terminated with non-zero exit code: exit status {rc}",
        "reason": "NonZeroExitCode",
        "details": {"causes": [{"reason": "ExitCode", "message": str(rc)}]},
    }
    return {"metadata": {}, **(failed if rc else {"status": "Success"})}


async def _wait_until_closed(socket: web.WebSocketResponse) -> None:
    """Discard incoming messages until the WebSocket is closed."""
    while not socket.closed:
        await socket.receive()


class ApiTlsServer:
    """Serves TLS and HTTP on connections to port 6443 of a server."""

    def __init__(self, world_provider: WorldProvider, log: CommandLog, key_directory: Path) -> None:
        self._world_provider = world_provider
        self._log = log
        # `ssl` reads keys only from files, which are written here temporarily.
        self._key_directory = key_directory
        self._contexts: dict[tuple[str, tuple[str, ...], bool], ssl.SSLContext] = {}
        self._servers: dict[str, Callable[[], asyncio.Protocol]] = {}

    def preload_aiohttp(self) -> None:
        """Import aiohttp in advance so that the first request does not wait for it."""
        import_module("aiohttp.web")

    async def serve(self, host_name: str, sock: socket.socket) -> None:
        """Serve one connection to that server's API."""
        task = asyncio.create_task(self._handshake(host_name, sock))
        task.add_done_callback(lambda done_task: done_task.cancelled() or done_task.exception())

    async def _handshake(self, host_name: str, sock: socket.socket) -> None:
        """Complete the TLS handshake on the socket and pass it to the host's HTTP server."""
        with contextlib.suppress(OSError, ssl.SSLError):
            await asyncio.get_running_loop().connect_accepted_socket(
                self._get_http_server(host_name), sock, ssl=self._get_tls_context(host_name)
            )

    def _get_http_server(self, host_name: str) -> Callable[[], asyncio.Protocol]:
        """Return the HTTP server for the host's Kubernetes API, creating it on first use."""
        if host_name not in self._servers:

            async def handle(request: web.BaseRequest) -> web.StreamResponse:
                try:
                    return await self._handle_request(host_name, request)
                except ConnectionError:
                    # The client has disconnected, so this response is discarded.
                    return web.Response()

            # Cancel the handler when its client disconnects.
            self._servers[host_name] = web.Server(
                handle, access_log=None, handler_cancellation=True
            )
        return self._servers[host_name]

    async def _handle_request(self, host_name: str, request: web.BaseRequest) -> web.StreamResponse:
        """Serve one Kubernetes API request, applying any injected faults that match it."""
        body, method, path = await request.read(), request.method, request.path_qs
        line = f"{method} {path}"
        rules = [
            rule for rule in self._world_provider.world.api_rules if rule.consume_if_matches(line)
        ]
        if delay := sum(rule.after for rule in rules):
            await asyncio.sleep(delay)
        world = self._world_provider.world
        host, client, target = (
            world.hosts[host_name],
            _get_client_identity(request),
            protocol.parse_request_target(path),
        )
        if any(rule.compacts for rule in rules):
            server.expire_continue_tokens(world.get_host_store(host))
        response = _find_injected_response(rules, method, target, client)
        reply = next((reply for reply in world.replies if reply.matches_request(line)), None)
        if reply and not response:
            await reply.consume_and_wait()
            response = _build_canned_response(reply.status, reply.stdout.decode())
        is_exec = (
            not response
            and target
            and (target.resource.kind, target.subresource) == ("Pod", "exec")
        )
        is_exec = is_exec and "Impersonate-User" not in request.headers
        if target and is_exec and client and client.is_valid and world.is_etcd_available(host):
            try:
                return await self._handle_exec(host, request, target, rules)
            except StatusError as error:
                response = error.response
        response = response or apiserver.handle_api_request(
            world, host, method, path, client, body=body, headers=request.headers.items()
        )
        unsupported = [] if response.is_modelled else [f"API {path}"]
        self._log.write(host_name, line, response.status, unsupported, response.absent)
        if response.status < HTTPStatus.MULTIPLE_CHOICES:
            world.run_triggers(host_name, line)
        return await self._send_response(request, response, rules)

    async def _handle_exec(
        self, host: Host, request: web.BaseRequest, target: RequestTarget, rules: list[ApiFaultRule]
    ) -> web.StreamResponse:
        """Run a command in a pod over a WebSocket, and write it to the command log."""
        shell = Shell.login(self._world_provider.world, host, host.machine.user)
        pod = _require_exec_pod(shell.world, host, target, request.headers.get("Upgrade", ""))
        socket = web.WebSocketResponse(protocols=_EXEC_SUBPROTOCOLS)
        await socket.prepare(request)
        rc, cut = None, any(rule.cuts for rule in rules)
        try:
            rc = await _serve_exec_session(socket, shell, pod, target, send_status=not cut)
        finally:
            location = f"{target.namespace}/{target.name} -c {target.get_parameter('container')}"
            line = f"exec {location} -- {' '.join(target.query['command'])}"
            self._log.write(host.name, line, rc, shell.session.unsupported)
        if cut and request.transport is not None:
            request.transport.close()
        else:
            await socket.close()
        return socket

    async def _send_response(
        self, request: web.BaseRequest, api_response: ApiResponse, rules: list[ApiFaultRule]
    ) -> web.StreamResponse:
        """Send the HTTP response, truncating or slowing it if a fault rule requires that."""
        body = api_response.body.encode()
        headers = {
            "Audit-Id": self._world_provider.world.seed.derive_uuid("audit", request.path_qs),
            "Content-Type": api_response.content_type,
            "Content-Length": str(len(body)),
        }
        if api_response.status == HTTPStatus.TOO_MANY_REQUESTS:
            headers["Retry-After"] = "1"
        response = web.StreamResponse(status=api_response.status, headers=headers)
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

    def _get_tls_context(self, host_name: str) -> ssl.SSLContext:
        """Return a cached TLS context that has the host's API server certificate."""
        world = self._world_provider.world
        host = world.hosts[host_name]
        names = host.certificate_names
        key = (host_name, names, host.has_foreign_certificate)
        if key not in self._contexts:
            certificate = world.pki.issue_serving_certificate(
                host_name, names, use_foreign_ca=host.has_foreign_certificate
            )
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            # kube-apiserver sends one session ticket, and OpenSSL two by default.
            context.num_tickets = 1
            context.verify_mode = ssl.CERT_OPTIONAL
            context.verify_flags = ssl.VerifyFlags(_NO_CHECK_TIME)
            context.load_verify_locations(cadata=world.pki.client_ca.certificate.decode())
            with tempfile.NamedTemporaryFile(dir=self._key_directory) as file:
                file.write(certificate.certificate + certificate.key)
                file.flush()
                context.load_cert_chain(file.name)
            self._contexts[key] = context
        return self._contexts[key]


def _get_client_identity(request: web.BaseRequest) -> ClientIdentity | None:
    """Return the identity in the request's client certificate, or None without one."""
    transport = request.transport
    connection = transport.get_extra_info("ssl_object") if transport else None
    der = connection.getpeercert(binary_form=True) if connection else None
    return parse_client_identity(ssl.DER_cert_to_PEM_cert(der).encode()) if der else None


def _build_canned_response(status: int, body: str) -> ApiResponse:
    """Return a scenario's reply, which is plain text unless it starts like JSON."""
    if body.lstrip().startswith(("{", "[")):
        return ApiResponse(status, body)
    return ApiResponse(status, body, PLAIN_TEXT_CONTENT_TYPE)


def _find_injected_response(
    rules: list[ApiFaultRule],
    method: str,
    target: RequestTarget | None,
    client: ClientIdentity | None,
) -> ApiResponse | None:
    """Return the response that a fault rule substitutes for the simulated one, if any."""
    for rule in rules:
        if rule.forbids and target and client:
            return build_forbidden_response(target, method, client)
        if rule.response:
            return rule.response
    return None
