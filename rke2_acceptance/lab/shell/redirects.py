"""Redirections: where a command's streams come from and go to."""

from __future__ import annotations

import asyncio
import re
from dataclasses import replace
from typing import TYPE_CHECKING

from rke2_acceptance.lab.model.filesystem import FileError
from rke2_acceptance.lab.model.world import TcpOutcome
from rke2_acceptance.lab.shell.expansion import Word, expand_to_string
from rke2_acceptance.lab.shell.streams import Stdin, Streams
from rke2_acceptance.lab.tools.network import CONNECT_ERROR_MESSAGES, SYN_TIMEOUT_SECONDS

if TYPE_CHECKING:
    from rke2_acceptance.lab.shell.compound import ShellCommand
    from rke2_acceptance.lab.shell.interpreter import Shell

Redirect = tuple[str, str, Word]
"""A redirection: the stream (`&` means stdout and stderr), the operator and the target."""


async def run_with_redirects(
    redirects: list[Redirect], body: ShellCommand, shell: Shell, outer_streams: Streams
) -> int:
    """Apply the redirections from left to right and run `body`, unless one of them fails."""
    io, files = replace(outer_streams), shell.host.files
    opened: list[tuple[str, bytearray]] = []

    def flush() -> None:
        for path, buffer in opened:
            files.write(path, bytes(buffer), shell.user, append=True)
            buffer.clear()

    for stream, operator, word in redirects:
        target = await expand_to_string(word, shell, outer_streams)
        path, buffer, content = shell.make_absolute(target), bytearray(), b""
        try:
            if operator == "<<<":
                content = f"{target}\n".encode()
            elif operator == ">&":
                buffer = io.out if target == "1" else io.err
            elif device := re.fullmatch(r"/dev/tcp/([^/]+)/(\d+)", target):
                await _open_dev_tcp(shell, device[1], int(device[2]), io)
            elif operator == "<":
                content = files.read(path, shell.user)
            else:
                mode = 0o666 & ~shell.umask
                files.write(path, b"", shell.user, append=operator == ">>", mode=mode)
                opened.append((path, buffer))
                io.flush = flush
        except FileError as error:
            return shell.fail(io, f"{target}: {error.reason}")
        if operator.startswith("<"):
            io.stdin = Stdin(content)
        else:
            io.out = buffer if stream in ("1", "&") else io.out
            io.err = buffer if stream in ("2", "&") else io.err
    rc = await body(shell, io)
    flush()
    return rc


async def _open_dev_tcp(shell: Shell, address: str, port: int, io: Streams) -> None:
    """Connect as bash's `/dev/tcp/ADDRESS/PORT` does; raise `FileError` on failure."""
    outcome = shell.world.connect(shell.host, address, port).outcome
    if outcome is TcpOutcome.DROPPED:
        await asyncio.sleep(SYN_TIMEOUT_SECONDS)
    if outcome is not TcpOutcome.OPEN:
        shell.fail(io, f"connect: {CONNECT_ERROR_MESSAGES[outcome]}")
        raise FileError(address, CONNECT_ERROR_MESSAGES[outcome])
