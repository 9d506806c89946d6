"""SSH servers whose behaviour and faults a test controls."""

import asyncio
import re
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field

import asyncssh

from rke2_acceptance.cluster.queries.preamble import (
    COMMAND_PREAMBLE,
    OUTPUT_START_MARKER,
    SUDO_CHECK,
)
from selftests.cluster.transport.loop import BACKGROUND

FOREVER = 3600
USER = "ubuntu"


@dataclass
class Gauge:
    """Counts concurrent commands across all hosts that share it."""

    now: int = 0
    peak: int = 0


@dataclass
class SshHost:
    """One SSH server and a record of what it received.

    Attributes:
        sessions_to_refuse: The number of sessions to refuse before one is opened.
        forwards: Maps a requested address and port to a local port, to an error, or to None for a
            connection attempt that hangs.
        offers: The fingerprints of the keys that were offered, in order.
        commands: The command lines that were received.
    """

    host_keys: list[asyncssh.SSHKey]
    accepted: list[asyncssh.SSHKey]
    forwards: dict[tuple[str, int], int | asyncssh.ChannelOpenError | None] = field(
        default_factory=dict
    )
    runs_commands: bool = True
    takes_keys: bool = True
    auth_seconds: float = 0.0
    sessions_to_refuse: int = 0
    after_refusal: str = "nothing"
    behaviours: dict[str, Callable[[], object]] = field(default_factory=dict)
    answers: dict[str, tuple[int, bytes, bytes]] = field(default_factory=dict)
    connections: list[asyncssh.SSHServerConnection] = field(default_factory=list)
    offers: list[str] = field(default_factory=list)
    commands: list[str] = field(default_factory=list)
    gauge: Gauge = field(default_factory=Gauge)
    signals: deque[str] = field(default_factory=deque)
    started: asyncio.Event = field(default_factory=asyncio.Event)
    tasks: set[asyncio.Task[object]] = field(default_factory=set)
    server: asyncssh.SSHAcceptor | None = None

    @property
    def port(self):
        return self.server.get_port()

    def start(self):
        self.server = BACKGROUND.run(self._listen(0))
        return self

    def restart(self):
        """Listen on the same port again with the current configuration."""
        port = self.port
        self.stop()
        self.server = BACKGROUND.run(self._listen(port))

    def stop(self):
        for task in list(self.tasks):
            BACKGROUND.call(task.cancel)
        if self.server is not None:
            BACKGROUND.call(self.server.close)

    def drop_connections(self):
        """Abort every connection without a disconnect message."""

        def cut():
            for connection in self.connections:
                connection.abort()

        BACKGROUND.call(cut)

    async def _listen(self, port):
        return await asyncssh.listen(
            "127.0.0.1",
            port,
            server_factory=self._server,
            server_host_keys=self.host_keys,
            encoding=None,
            line_editor=False,
            login_timeout=FOREVER,
            # One listener stands for many hosts, and each test sets the limits that it needs.
            max_startups=None,
            max_auth_tries=None,
            max_sessions=None,
        )

    def _server(self):
        return _Server(self)


class _Server(asyncssh.SSHServer):
    def __init__(self, host):
        self._host = host
        self._connection = None

    def connection_made(self, conn):
        self._connection = conn
        self._host.connections.append(conn)

    def begin_auth(self, username):
        return True

    def public_key_auth_supported(self):
        return self._host.takes_keys

    def password_auth_supported(self):
        return not self._host.takes_keys

    async def validate_public_key(self, username, key):
        self._host.offers.append(key.get_fingerprint())
        await asyncio.sleep(self._host.auth_seconds)
        accepted = username == USER and key in self._host.accepted
        if not accepted and self._host.after_refusal == "disconnect":
            self._connection.disconnect(
                asyncssh.DISC_NO_MORE_AUTH_METHODS_AVAILABLE, "Too many\x1b[31m\r\n failures"
            )
        if not accepted and self._host.after_refusal == "hang up":
            self._connection.abort()
        return accepted

    def session_requested(self):
        if self._host.sessions_to_refuse:
            self._host.sessions_to_refuse -= 1
            raise refusing("open failed")
        if not self._host.runs_commands:
            return _NoCommands()
        process = asyncssh.SSHServerProcess(self._serve, None, 0, allow_scp=False)
        return self._connection.create_server_channel(encoding=None), process

    async def connection_requested(self, dest_host, dest_port, orig_host, orig_port):
        target = self._host.forwards.get((dest_host, dest_port), refusing("Connection refused"))
        if target is None:
            await asyncio.sleep(FOREVER)
        if isinstance(target, asyncssh.ChannelOpenError):
            raise target
        return await self._connection.forward_connection("127.0.0.1", target)

    async def _serve(self, process):
        host = self._host
        command = process.command or ""
        command = command.removeprefix(SUDO_CHECK)
        if command.startswith(COMMAND_PREAMBLE):
            command = command.removeprefix(COMMAND_PREAMBLE)
            try:
                process.stdout.write(OUTPUT_START_MARKER)
                process.stderr.write(OUTPUT_START_MARKER)
            except BrokenPipeError:
                # The client has already closed the session. An uncaught error would make asyncssh
                # drop the whole connection, which sshd does not do.
                return
        host.commands.append(command)
        task = asyncio.current_task()
        host.tasks.add(task)
        host.gauge.now += 1
        host.gauge.peak = max(host.gauge.peak, host.gauge.now)
        host.started.set()
        try:
            await self._behave(process, command)
        except (asyncssh.SignalReceived, asyncssh.BreakReceived) as signal:
            host.signals.append(getattr(signal, "signal", "break"))
        except BrokenPipeError, ConnectionError, asyncssh.Error:
            pass
        finally:
            host.gauge.now -= 1
            host.tasks.discard(task)

    async def _behave(self, process, command):
        host = self._host
        word, _, arguments = command.partition(" ")
        if command in host.behaviours:
            host.behaviours[command]()
            await asyncio.sleep(FOREVER)
        elif command in host.answers:
            rc, stdout, stderr = host.answers[command]
            process.stdout.write(stdout)
            process.stderr.write(stderr)
            process.exit(rc)
        elif word == "exit":
            process.stdout.write(b"out\n")
            process.stderr.write(b"err\n")
            process.exit(int(arguments))
        elif word == "kill":
            process.exit_with_signal(arguments)
        elif word in {"cut", "vanish", "hang"}:
            process.stdout.write(b"half")
            await asyncio.sleep(FOREVER if word == "hang" else 0)
            (self._connection.abort if word == "cut" else process.channel.close)()
        else:
            process.exit(
                await _program(process, word, *map(float, re.findall(r"\d+\.?\d*", arguments)))
            )


class _NoCommands(asyncssh.SSHServerSession[bytes]):
    def exec_requested(self, command):
        return False


async def _program(process, word, *numbers):
    match word:
        case "out" | "err" | "both" | "spin":
            streams = [process.stderr] if word == "err" else [process.stdout, process.stderr]
            await asyncio.gather(*map(_write_filler, streams, numbers or [1 << 60], strict=False))
        case "cat":
            process.stdout.write(await process.stdin.read())
        case "sleep" | "hold":
            await asyncio.sleep(*numbers or [FOREVER])
        case "wait-for-signal":
            while True:
                await process.stdin.read(1)
                await asyncio.sleep(0.01)
        case _:
            return 127
    return 0


async def _write_filler(writer, count):
    for remaining in range(int(count), 0, -32768):
        writer.write(b"\xff" * min(remaining, 32768))
        await writer.drain()


def refusing(reason):
    return asyncssh.ChannelOpenError(asyncssh.OPEN_CONNECT_FAILED, reason)


FORBIDDEN = asyncssh.ChannelOpenError(asyncssh.OPEN_ADMINISTRATIVELY_PROHIBITED, "open failed")
