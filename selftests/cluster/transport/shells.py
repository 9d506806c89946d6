"""SSH servers that really run their commands, each in its own home directory."""

import asyncio
import contextlib
from dataclasses import dataclass
from pathlib import Path

from selftests.cluster.transport import hosts
from selftests.cluster.transport.hosts import SshHost

_BLOCK = 65536


@dataclass
class ShellHost(SshHost):
    """Runs each command with `/bin/sh` and a fake `sudo` that does not switch users.

    Attributes:
        home: The account's home directory.
        cut_after: The connection is aborted once a command has read or written this many bytes.
    """

    home: Path = Path()
    cut_after: int | None = None

    def __post_init__(self):
        tools = self.home / "bin"
        tools.mkdir(parents=True, exist_ok=True)
        sudo = tools / "sudo"
        sudo.write_text('#!/bin/sh\n[ "$1" = -n ] && shift\nexec "$@"\n')
        sudo.chmod(0o755)

    def _server(self):
        return _Server(self)


class _Server(hosts._Server):
    async def _behave(self, process, command):
        host = self._host
        environment = {"HOME": str(host.home), "PATH": f"{host.home}/bin:/usr/bin:/bin"}
        pipes = asyncio.subprocess.PIPE
        running = await asyncio.create_subprocess_exec(
            *("/bin/sh", "-c", command),
            stdin=pipes,
            stdout=pipes,
            stderr=pipes,
            cwd=host.home,
            env=environment,
        )
        try:
            feeding = asyncio.create_task(self._pass(process.stdin, running.stdin))
            await self._pass(running.stdout, process.stdout)
            await self._pass(running.stderr, process.stderr)
            process.exit(await running.wait())
            feeding.cancel()
        finally:
            running.stdin.close()
            with contextlib.suppress(ProcessLookupError):
                running.terminate()

    async def _pass(self, reader, writer):
        host = self._host
        count = 0
        while data := await reader.read(_BLOCK):
            with contextlib.suppress(BrokenPipeError, ConnectionError):
                writer.write(data)
                await writer.drain()
            count += len(data)
            if host.cut_after is not None and count >= host.cut_after:
                host.cut_after = None
                self._connection.abort()
                return
        if isinstance(writer, asyncio.StreamWriter):
            writer.close()
