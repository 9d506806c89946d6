"""A client that hands ordinary requests straight to a lab in the same process.

SSH and TLS take about half of the CPU time of a test of a check, and have tests of their own. The
cache, the bundles, the adaptation of commands and the evidence are still those of `RemoteClient`.
If the outcome of a request depends on the connection, it is sent over the real transport.
"""

import asyncio

from rke2_acceptance.cluster.queries.deadline import Stopwatch
from rke2_acceptance.cluster.queries.kube.lists import METADATA_ONLY
from rke2_acceptance.cluster.queries.preamble import COMMAND_PREAMBLE, OUTPUT_START_MARKER
from rke2_acceptance.cluster.queries.requests import (
    CommandResult,
    ExecResult,
    HostCommand,
    HttpResponse,
    KubeExec,
    KubeGet,
)
from rke2_acceptance.cluster.transport.adaptation import adapt_request
from rke2_acceptance.cluster.transport.errors import TransportError
from rke2_acceptance.cluster.transport.kube.api_transport import fetch_all_pages
from rke2_acceptance.cluster.transport.remote_client import RemoteClient
from rke2_acceptance.cluster.transport.routes import list_api_endpoints
from rke2_acceptance.cluster.transport.ssh.bastion import BastionTransport
from rke2_acceptance.lab.api.server import handle_api_request
from rke2_acceptance.lab.components.pods.in_container import ExecStartError, run_in_pod
from rke2_acceptance.lab.model.host import LinkState, SshdState
from rke2_acceptance.lab.model.pki import ClientIdentity
from rke2_acceptance.lab.model.world import TcpOutcome
from rke2_acceptance.lab.shell.commands import CommandExit, LinkCutError, run_ssh_command_batch
from rke2_acceptance.lab.shell.interpreter import Shell
from rke2_acceptance.lab.shell.streams import Stdin, Streams


class InProcessClient(RemoteClient):
    """The client for a lab whose event loop runs in another thread of this process."""

    def __init__(self, cluster, lab, loop):
        super().__init__(cluster, BastionTransport(cluster))
        self._lab = lab
        self._loop = loop

    def _send_in_parallel(self, requests, *, show_progress=False):
        results = asyncio.run_coroutine_threadsafe(self._ask_lab(requests), self._loop).result()
        remaining = [request for request in requests if request not in results]
        if remaining:
            results.update(super()._send_in_parallel(remaining, show_progress=show_progress))
        return results.items()

    async def _ask_lab(self, requests):
        """Return the results of those requests that need no real connection."""
        world = self._lab.world
        if world.pending_link_cuts or not _accepts_commands(world.front_door):
            return {}
        commands = [request for request in requests if isinstance(request, HostCommand)]
        outputs = await asyncio.gather(*(self._run_in_lab(world, command) for command in commands))
        results = dict(zip(commands, outputs, strict=True))
        for request in requests:
            if isinstance(request, KubeGet):
                results[request] = self._get_from_lab(world, request)
            elif isinstance(request, KubeExec):
                results[request] = await self._exec_in_agent(world, request)
        return {request: result for request, result in results.items() if result is not None}

    async def _run_in_lab(self, world, request):
        """Return the result of a command, or None if the transport would have to intervene."""
        host = world.hosts.get(request.host)
        never_contacted = {node.name for node in self.cluster.nodes if node.unreachable_reason}
        if host is None or host.name in never_contacted or not _accepts_commands(host):
            return None
        stopwatch = Stopwatch()
        adapted = adapt_request(self.cluster, request)
        line = COMMAND_PREAMBLE + adapted.command
        stdin = Stdin(adapted.stdin or b"")
        stdout = bytearray()
        stderr = bytearray()
        status = None
        try:
            async with asyncio.timeout(request.limit):
                async for chunk in run_ssh_command_batch(world, host, line, world.log, stdin):
                    if isinstance(chunk, CommandExit):
                        status = chunk.rc
                    else:
                        (stderr if chunk.is_stderr else stdout).extend(chunk.data)
        except TimeoutError, LinkCutError:
            return None
        streams = [bytes(stdout), bytes(stderr)]
        has_login_noise = not all(stream.startswith(OUTPUT_START_MARKER) for stream in streams)
        is_too_long = max(map(len, streams)) > self.cluster.limits.read_cap_bytes
        if status is None or has_login_noise or is_too_long:
            return None
        outputs = [stream.removeprefix(OUTPUT_START_MARKER) for stream in streams]
        return CommandResult(adapted, status, *outputs, *stopwatch.read())

    def _find_api_server(self, world):
        """Return the server that answers, or None if the transport would have to intervene."""
        endpoint = list_api_endpoints(self.cluster)[0]
        attempt = world.connect(world.bastion, endpoint.host, endpoint.port)
        if world.api_rules or attempt.outcome is not TcpOutcome.OPEN:
            return None
        server = attempt.host
        if server.api_hangs or not _has_ordinary_certificates(world, server):
            return None
        return server

    async def _exec_in_agent(self, world, request):
        """Return the result of a command in a Cilium agent that no scenario answers, or None."""
        is_scripted = any(reply.pod for reply in world.replies)
        if request.container != "cilium-agent" or is_scripted:
            return None
        server = self._find_api_server(world)
        pod = world.objects.peek("Pod", request.namespace, request.pod)
        if not (server and pod and world.is_api_ready(server)):
            return None
        stopwatch, streams = Stopwatch(), Streams()
        shell = Shell.login(world, server, server.machine.user)
        try:
            status = await run_in_pod(shell, streams, pod, request.container, list(request.argv))
        except ExecStartError:
            return None
        return ExecResult(
            request, status, bytes(streams.out), bytes(streams.err), *stopwatch.read()
        )

    def _get_from_lab(self, world, request):
        """Return the API's response, or None if the transport would have to intervene."""
        server = self._find_api_server(world)
        if server is None or request.headers not in {None, (METADATA_ONLY,)}:
            return None
        stopwatch = Stopwatch()
        admin = ClientIdentity("system:admin", is_valid=True)
        headers = request.headers or ()

        def fetch_page(path, max_bytes):
            response = handle_api_request(world, server, "GET", path, admin, headers=headers)
            body = response.body.encode()
            if len(body) > max_bytes:
                raise TransportError("the response is too large")
            return response.status, body

        try:
            status, body = fetch_all_pages(
                fetch_page, request.path, self.cluster.limits.read_cap_bytes, slim=request.slim
            )
        except TransportError:
            return None
        return HttpResponse(request, status, body, *stopwatch.read())


def _accepts_commands(host):
    is_reachable = host.link is LinkState.UP and host.ssh is SshdState.ACCEPTING
    has_known_key = host.key_generation == 0
    return is_reachable and has_known_key and host.sudo


def _has_ordinary_certificates(world, server):
    has_its_names = server.certificate_names == world.layout.list_certificate_names(server.machine)
    return has_its_names and not server.has_foreign_certificate and not world.admin_expired
