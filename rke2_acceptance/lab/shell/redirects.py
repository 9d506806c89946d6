"""Redirections: where a command's streams come from and go to."""

from __future__ import annotations

import asyncio
import re
from dataclasses import replace
from typing import TYPE_CHECKING

from rke2_acceptance.lab.model.filesystem import FileError
from rke2_acceptance.lab.model.world import Door
from rke2_acceptance.lab.shell.expansion import Word, joined
from rke2_acceptance.lab.shell.streams import Stdin, Streams
from rke2_acceptance.lab.tools.network import REASONS, SYN_PATIENCE

if TYPE_CHECKING:
    from rke2_acceptance.lab.shell.compound import Command
    from rke2_acceptance.lab.shell.interpreter import Shell

Redirect = tuple[str, str, Word]
"""Which stream (`&` is both), the operator, the target."""


async def redirected(redirects: list[Redirect], body: Command, shell: Shell, outer: Streams) -> int:
    """Run `body` with these applied from left to right; one that fails keeps it from starting."""
    io, files = replace(outer), shell.host.files
    opened: list[tuple[str, bytearray]] = []

    def flush() -> None:
        for path, buffer in opened:
            files.write(path, bytes(buffer), shell.user, append=True)
            buffer.clear()

    for stream, operator, word in redirects:
        target = await joined(word, shell, outer)
        path, buffer, content = shell.absolute(target), bytearray(), b""
        try:
            if operator == "<<<":
                content = f"{target}\n".encode()
            elif operator == ">&":
                buffer = io.out if target == "1" else io.err
            elif device := re.fullmatch(r"/dev/tcp/([^/]+)/(\d+)", target):
                await _connect(shell, device[1], int(device[2]), io)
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


async def _connect(shell: Shell, address: str, port: int, io: Streams) -> None:
    door = shell.world.connect(shell.host, address, port).door
    if door is Door.DROPPED:
        await asyncio.sleep(SYN_PATIENCE)
    if door is not Door.OPEN:
        shell.fail(io, f"connect: {REASONS[door]}")
        raise FileError(address, REASONS[door])
