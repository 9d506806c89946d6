"""The lab's machines over SSH: one listens on a loopback port, and all others are behind it.

Every host accepts `direct-tcpip` channels, which lead only to other simulated hosts: their SSH
servers and API servers run on sockets inside this process. No name is ever looked up for real.
"""

import asyncio
import shlex
import socket
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from contextlib import suppress
from typing import cast

lazy from asyncssh import SSHServerConnection, SSHServerProcess

from rke2_acceptance.cluster.queries.preamble import (
    RELAY_COMMAND,
    RELAY_CONNECTED_MARKER,
    RELAY_LOCAL_ADDRESS_STATUS,
    RELAY_STARTED_MARKER,
)
from rke2_acceptance.lab.model.host import LinkState, SshdState
from rke2_acceptance.lab.model.world import API_PORT, TcpOutcome, WorldProvider
from rke2_acceptance.lab.replies import CutLocation
from rke2_acceptance.lab.shell.commands import CommandExit, LinkCutError, run_ssh_command_batch
from rke2_acceptance.lab.shell.streams import Stdin
from rke2_acceptance.lab.ssh.client_files import derive_ssh_key_pair
from rke2_acceptance.lab.ssh.sshlib import asyncssh
from rke2_acceptance.lab.tools.network import list_host_addresses
lazy from rke2_acceptance.lab.api.tls_server import ApiTlsServer
lazy from rke2_acceptance.lab.command_log import CommandLog
lazy from rke2_acceptance.lab.model.host import Host

# OpenSSH's MaxSessions; the eleventh session of a connection is refused.
_MAX_SESSIONS = 10
_CHANNEL_PROHIBITED_CODE = 1
_CHANNEL_OPEN_FAILED_CODE = 2
_READ_CHUNK_BYTES = 1 << 16
_BANNER = "OpenSSH_9.6p1 Ubuntu-3ubuntu13.14"
_NO_INTERACTIVE_SHELL_MESSAGE = (
    "This is a host of the embedded lab: it runs commands (ssh HOST COMMAND), no interactive "
    "shell.\r\n"
)


async def _relay_with_delay(source: socket.socket, target: socket.socket, delay: float) -> None:
    """Copy data from `source` to `target`, delaying each chunk without limiting bandwidth."""
    loop = asyncio.get_running_loop()
    queue: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue()

    async def deliver() -> None:
        while True:
            due, data = await queue.get()
            await asyncio.sleep(max(0.0, due - loop.time()))
            if not data:
                with suppress(OSError):
                    target.shutdown(socket.SHUT_WR)
                return
            await loop.sock_sendall(target, data)

    delivery = asyncio.create_task(deliver())
    try:
        while data := await loop.sock_recv(source, 1 << 16):
            queue.put_nowait((loop.time() + delay, data))
        queue.put_nowait((loop.time() + delay, b""))
        await delivery
    except OSError:
        delivery.cancel()
        for end in (source, target):
            with suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)


class _SocketProtocol(asyncio.Protocol):
    """The socket end of a pipe. It reads nothing until the channel is open."""

    channel: asyncssh.SSHTCPChannel[bytes] | None = None

    def data_received(self, data: bytes) -> None:
        """Forward data from the socket to the SSH channel."""
        if self.channel and not self.channel.is_closing():
            self.channel.write(data)

    def eof_received(self) -> bool:
        """Forward end-of-file to the SSH channel and keep the socket open for writing."""
        if self.channel and not self.channel.is_closing():
            self.channel.write_eof()
        return True

    def connection_lost(self, _exc: Exception | None) -> None:
        """Close the SSH channel when the socket closes."""
        if self.channel:
            self.channel.close()

    def pause_writing(self) -> None:
        """Stop reading from the SSH channel while the socket's write buffer is full."""
        if self.channel:
            self.channel.pause_reading()

    def resume_writing(self) -> None:
        """Resume reading from the SSH channel once the socket's write buffer has drained."""
        if self.channel:
            self.channel.resume_reading()


class _ChannelPipe(asyncssh.SSHTCPSession[bytes]):
    """A direct-tcpip channel whose other end is a socket of this process."""

    def __init__(self, transport: asyncio.Transport, socket_protocol: _SocketProtocol) -> None:
        self._transport, self._socket_protocol = transport, socket_protocol
        self._buffered_data: list[bytes] | None = None
        transport.pause_reading()

    @property
    def is_closed(self) -> bool:
        """Return whether the pipe is closed or closing."""
        return self._transport.is_closing()

    def suspend(self) -> None:
        """Hold back traffic while the address is unreachable, as TCP retransmission would."""
        self._buffered_data = self._buffered_data or []
        self._transport.pause_reading()

    def resume(self) -> None:
        """Deliver the buffered data now that the peer is reachable again."""
        buffered, self._buffered_data = self._buffered_data, None
        if buffered is not None and self._socket_protocol.channel and not self.is_closed:
            self._transport.resume_reading()
            self._transport.write(b"".join(buffered))

    def reset(self) -> None:
        """Abort the connection, as a new owner of the address would with a TCP RST."""
        if self._socket_protocol.channel:
            self._socket_protocol.channel.abort()
        self._transport.abort()

    def connection_made(self, chan: asyncssh.SSHTCPChannel[bytes]) -> None:
        """Attach the opened channel and start reading from the socket."""
        self._socket_protocol.channel = chan
        if self.is_closed:
            chan.close()
        elif self._buffered_data is None:
            self._transport.resume_reading()

    def data_received(self, data: bytes, _datatype: int | None) -> None:
        """Forward data from the SSH client to the socket, or buffer it while suspended."""
        (self._transport.write if self._buffered_data is None else self._buffered_data.append)(data)

    def eof_received(self) -> bool:
        """Forward the client's EOF to the socket."""
        self._transport.write_eof()
        return True

    def connection_lost(self, _exc: Exception | None) -> None:
        """Close the socket when the channel closes."""
        self._transport.close()

    def pause_writing(self) -> None:
        """Stop reading from the socket while the client cannot keep up."""
        self._transport.pause_reading()

    def resume_writing(self) -> None:
        """Resume reading from the socket."""
        self._transport.resume_reading()


async def _open_channel_pipe() -> tuple[_ChannelPipe, socket.socket]:
    """Return a new pipe and the socket at its other end."""
    near, far = socket.socketpair()
    far.setblocking(False)
    return _ChannelPipe(
        *await asyncio.get_running_loop().create_connection(_SocketProtocol, sock=near)
    ), far


class _CountedSession(asyncssh.SSHServerProcess[bytes]):
    """A session that stops counting against the limit when it is closed, even without a command."""

    def __init__(
        self,
        handle: Callable[[SSHServerProcess[bytes]], Awaitable[None]],
        open_sessions: set[SSHServerProcess[bytes]],
    ) -> None:
        super().__init__(handle, None, 3, False)
        self._open_sessions = open_sessions
        open_sessions.add(self)

    def connection_lost(self, exc: Exception | None) -> None:
        """Free the session's slot."""
        self._open_sessions.discard(self)
        super().connection_lost(exc)


class _HostSshServer(asyncssh.SSHServer):
    """The server side of one SSH connection to one host."""

    def __init__(self, servers: SshServers, name: str) -> None:
        self._servers = servers
        self._name = name
        self._sessions: set[SSHServerProcess[bytes]] = set()

    def connection_made(self, conn: SSHServerConnection) -> None:
        """Register the new SSH connection under this host's name."""
        self._conn = conn
        self._servers.connections[conn] = self._name

    def connection_lost(self, _exc: Exception | None) -> None:
        """Remove the closed SSH connection from the registered connections."""
        self._servers.connections.pop(self._conn, None)

    def public_key_auth_supported(self) -> bool:
        """Return True to offer public key authentication to SSH clients."""
        return True

    def validate_public_key(self, username: str, key: asyncssh.SSHKey) -> bool:
        """Return whether the simulated host accepts this user name and public key."""
        host = self._servers.world_provider.world.hosts[self._name]
        if username != host.machine.user or host.ssh is SshdState.NO_KEY_ACCEPTED:
            return False
        return key.public_data == self._servers.user_key.public_data

    def session_requested(self) -> asyncssh.SSHServerProcess[bytes]:
        """Open an SSH session, or refuse it if the session limit has been reached."""
        if len(self._sessions) >= _MAX_SESSIONS:
            raise asyncssh.ChannelOpenError(_CHANNEL_OPEN_FAILED_CODE, "open failed")
        return _CountedSession(self._handle_session, self._sessions)

    def connection_requested(
        self, dest_host: str, dest_port: int, *_origin: object
    ) -> Awaitable[asyncssh.SSHTCPSession[bytes]]:
        """Open a forwarded TCP channel from this host to a simulated destination."""
        world = self._servers.world_provider.world
        host = world.hosts[self._name]
        # The front door stands in for the workstation's own route to the other hosts.
        is_login = host is world.front_door and any(
            other.machine.port == dest_port for other in world.hosts.values()
        )
        if not (host.allows_tcp_forwarding or is_login):
            raise asyncssh.ChannelOpenError(_CHANNEL_PROHIBITED_CODE, "open failed")
        return self._servers.open_tcp_channel(self._name, dest_host, dest_port)

    async def _relay(self, process: SSHServerProcess[bytes], arguments: str) -> None:
        """Act as the suite's relay command, which connects the session to a TCP port."""
        address, port, mode = shlex.split(arguments)
        world = self._servers.world_provider.world
        process.stdout.write(RELAY_STARTED_MARKER)
        own_addresses = {own.address for own in list_host_addresses(world, world.hosts[self._name])}
        if mode == "remote" and world.resolve(address) in own_addresses:
            process.exit(RELAY_LOCAL_ADDRESS_STATUS)
            return
        try:
            pipe = await self._servers.open_tcp_channel(self._name, address, int(port))
        except asyncssh.ChannelOpenError as error:
            for subject in ("connect", f"line 1: /dev/tcp/{address}/{port}"):
                process.stderr.write(f"rke2-acceptance: {subject}: {error.reason}\n".encode())
            process.exit(1)
            return
        self._servers.log.write(self._name, RELAY_COMMAND + arguments, None, [])
        try:
            process.stdout.write(RELAY_CONNECTED_MARKER)
            pipe.connection_made(cast("asyncssh.SSHTCPChannel[bytes]", process.channel))
            async for chunk in _read_stdin_chunks(process):
                pipe.data_received(chunk, None)
        finally:
            pipe.connection_lost(None)

    async def _handle_session(self, process: SSHServerProcess[bytes]) -> None:
        """Run an SSH session's command until it finishes or the client disconnects."""
        command_task = asyncio.create_task(self._execute(process))
        disconnect_task = asyncio.create_task(process.wait_closed())
        try:
            await asyncio.wait({command_task, disconnect_task}, return_when=asyncio.FIRST_COMPLETED)
        finally:
            self._sessions.discard(process)
            for task in (command_task, disconnect_task):
                task.cancel()
            await asyncio.gather(command_task, disconnect_task, return_exceptions=True)

    async def _execute(self, process: SSHServerProcess[bytes]) -> None:
        """Run the SSH client's command in the simulated shell and stream its output back."""
        if (line := process.command) is None:
            process.stdout.write(_NO_INTERACTIVE_SHELL_MESSAGE.encode())
            process.exit(1)
            return
        if line.startswith(RELAY_COMMAND):
            await self._relay(process, line.removeprefix(RELAY_COMMAND))
            return
        servers, world, stdin = (
            self._servers,
            self._servers.world_provider.world,
            Stdin(source=_read_stdin_chunks(process)),
        )
        try:
            async for chunk in run_ssh_command_batch(
                world, world.hosts[self._name], line, servers.log, stdin
            ):
                if not isinstance(chunk, CommandExit):
                    stream = process.stderr if chunk.is_stderr else process.stdout
                    stream.write(chunk.data)
                    await stream.drain()
        except LinkCutError as cut:
            for connection in (
                [self._conn] if CutLocation.NODE in cut.args else list(servers.connections)
            ):
                connection.abort()
            return
        # Report the exit only after the command has been logged.
        assert isinstance(chunk, CommandExit)
        if chunk.signal:
            process.exit_with_signal(chunk.signal)
        else:
            process.exit(chunk.rc)


class SshServers:
    """The SSH servers of all hosts, behind one port with a round-trip time of `rtt` seconds."""

    def __init__(
        self, world_provider: WorldProvider, log: CommandLog, api_server: ApiTlsServer, rtt: float
    ) -> None:
        self.world_provider, self.log, self._api_server, self._rtt = (
            world_provider,
            log,
            api_server,
            rtt,
        )
        self.connections: dict[SSHServerConnection, str] = {}
        self.user_key = asyncssh.import_public_key(
            derive_ssh_key_pair(world_provider.world.seed)[1]
        )
        self._tasks: set[asyncio.Task[None]] = set()
        self._options: dict[tuple[str, int], asyncssh.SSHServerConnectionOptions] = {}
        self._api_pipes: dict[_ChannelPipe, tuple[str, str, int, str]] = {}
        self._listener = socket.create_server(("127.0.0.1", 0), backlog=128)

    async def listen(self) -> int:
        """Start serving the front door on a loopback port, and return the port."""
        self._listener.setblocking(False)
        await self._get_server_options(self.world_provider.world.front_door)
        self._start_task(self._accept_connections())
        return int(self._listener.getsockname()[1])

    async def close(self) -> None:
        """Drop every connection and close the port."""
        for task in list(self._tasks):
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        for connection in list(self.connections):
            connection.abort()
        self._listener.close()
        self.log.close()

    async def _accept_connections(self) -> None:
        """Accept TCP connections forever and serve each one as the front door."""
        while True:
            client, _ = await asyncio.get_running_loop().sock_accept(self._listener)
            client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self._start_task(self._serve_front_door(client))

    async def _serve_front_door(self, client: socket.socket) -> None:
        """Serve a connection to the front door, or reset or ignore it if a fault says so."""
        world, door = self.world_provider.world, self.world_provider.world.front_door
        reset = door.link is LinkState.DOWN or door.ssh is SshdState.REFUSED
        silent = door.link is LinkState.DROPPED or door.ssh is SshdState.SILENT
        if world.bastion_connections_remaining is not None:
            if world.bastion_connections_remaining <= 0:
                reset, silent = world.bastion_resets, True
            world.bastion_connections_remaining = max(0, world.bastion_connections_remaining - 1)
        # A dropped SYN cannot be simulated on loopback. To the client, a rate limit looks like a
        # connection that is accepted and ignored, or reset immediately.
        if reset:
            client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, b"\1\0\0\0\0\0\0\0")
            client.close()
        elif silent:
            with client, suppress(OSError):
                while await asyncio.get_running_loop().sock_recv(client, 4096):
                    pass
        elif self._rtt:
            inner, relay_socket = socket.socketpair()
            relay_socket.setblocking(False)
            self._start_task(_relay_with_delay(client, relay_socket, self._rtt / 2))
            self._start_task(_relay_with_delay(relay_socket, client, self._rtt / 2))
            await self._serve(door, inner)
        else:
            await self._serve(door, client)

    async def _serve(self, host: Host, sock: socket.socket) -> None:
        """Run the simulated host's SSH server on a connected socket."""
        options = await self._get_server_options(host)
        with suppress(asyncssh.Error, OSError):
            await asyncssh.run_server(sock, options=options)

    async def _get_server_options(self, host: Host) -> asyncssh.SSHServerConnectionOptions:
        """Return the cached SSH server options for the host and its current host key."""
        key = (host.name, host.key_generation)
        if key not in self._options:
            private, _ = derive_ssh_key_pair(self.world_provider.world.seed, *key)
            self._options[key] = await asyncssh.SSHServerConnectionOptions.construct(
                server_factory=lambda: _HostSshServer(self, host.name),
                server_host_keys=[asyncssh.import_private_key(private)],
                server_version=_BANNER,
                kex_algs=["curve25519-sha256", "ecdh-sha2-nistp256"],
                encryption_algs=["aes128-gcm@openssh.com", "aes256-gcm@openssh.com", "aes128-ctr"],
                compression_algs=["none"],
                encoding=None,
                line_editor=False,
                password_auth=False,
                kbdint_auth=False,
                host="127.0.0.1",
                gss_host=None,
                max_sessions=None,  # `_HostSshServer` counts them, and refuses in OpenSSH's words.
                login_timeout=120,
                keepalive_interval=0,
            )
        return self._options[key]

    async def open_tcp_channel(
        self, source: str, address: str, port: int
    ) -> asyncssh.SSHTCPSession[bytes]:
        """Open a direct-tcpip channel from the host `source`, or fail as the network would."""
        world = self.world_provider.world
        if world.resolve(address) is None:
            raise asyncssh.ChannelOpenError(_CHANNEL_OPEN_FAILED_CODE, "Name or service not known")
        attempt = world.connect(world.hosts[source], address, port)
        if attempt.outcome is TcpOutcome.DROPPED:
            await asyncio.get_running_loop().create_future()
        if attempt.outcome is not TcpOutcome.OPEN or attempt.host is None:
            reason = (
                "No route to host"
                if attempt.outcome is TcpOutcome.NO_ROUTE
                else "Connection refused"
            )
            raise asyncssh.ChannelOpenError(_CHANNEL_OPEN_FAILED_CODE, reason)
        host = attempt.host
        if attempt.port == host.machine.port and host.ssh is not SshdState.SILENT:
            pipe, far = await _open_channel_pipe()
            self._start_task(self._serve(host, far))
            return pipe
        if attempt.port == API_PORT and not host.api_hangs:
            pipe, far = await _open_channel_pipe()
            await self._api_server.serve(host.name, far)
            balancer = world.layout.load_balancer
            if balancer and world.resolve(address) == balancer.address:
                # A load balancer leaves an open connection with the server that it chose.
                address, port = host.machine.address, API_PORT
            self._api_pipes[pipe] = source, address, port, host.name
            return pipe
        # The port accepts the connection but never responds.
        return asyncssh.SSHTCPSession()

    def update_open_connections(self) -> None:
        """Abort, suspend or resume open connections according to the state of their targets."""
        world = self.world_provider.world
        for connection, name in list(self.connections.items()):
            if world.hosts[name].link is LinkState.DOWN:
                connection.abort()
        self._api_pipes = {
            pipe: route for pipe, route in self._api_pipes.items() if not pipe.is_closed
        }
        for pipe, (source, address, port, name) in self._api_pipes.items():
            attempt = world.connect(world.hosts[source], address, port)
            if attempt.host is None or attempt.outcome is TcpOutcome.DROPPED:
                pipe.suspend()
            elif attempt.outcome is TcpOutcome.OPEN and attempt.host.name == name:
                pipe.resume()
            else:
                pipe.reset()

    def _start_task(self, coroutine: Coroutine[None, None, None]) -> None:
        """Run the coroutine in the background and keep a reference until it finishes."""
        self._tasks.add(task := asyncio.create_task(coroutine))
        task.add_done_callback(self._tasks.discard)


async def _read_stdin_chunks(process: SSHServerProcess[bytes]) -> AsyncIterator[bytes]:
    """Yield the bytes that the SSH client sends on stdin until end-of-file."""
    while chunk := await process.stdin.read(_READ_CHUNK_BYTES):
        yield chunk
