"""Runs one command line as sshd on a host would, and logs what the lab did not know."""

import asyncio
import json
import os
from collections.abc import AsyncIterator
from datetime import UTC, datetime
from pathlib import Path
from typing import NamedTuple

from rke2_acceptance.inventory.preamble import AFTER_EACH, PREAMBLE, STATUS
from rke2_acceptance.lab.model import layout
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.replies import Reply
from rke2_acceptance.lab.shell.interpreter import Shell
from rke2_acceptance.lab.shell.streams import Stdin, Streams

_DEFECT = 70


class LinkCut(Exception):  # noqa: N818
    """The link that its `Cut` names breaks in the middle of the answer."""


class Chunk(NamedTuple):
    """A piece of output; `error` says that it is of stderr."""

    data: bytes
    error: bool


class Ended(NamedTuple):
    """How the command ended: a status, or a signal's name."""

    rc: int
    signal: str | None = None


class CommandLog:
    """`commands.jsonl`: one line a command, `known: false` where the lab did not know."""

    def __init__(self, path: Path) -> None:
        self._handle = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600)

    def close(self) -> None:
        """Close the file."""
        os.close(self._handle)

    def write(self, host: str, command: str, rc: int | None, mysteries: list[str]) -> None:
        """Append one line. `rc` is None when the command never ended."""
        at = f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%S.%fZ}"
        line: dict[str, object] = {"at": at, "host": host, "command": command, "rc": rc}
        line |= {"known": False, "unknown": mysteries} if mysteries else {"known": True}
        os.write(self._handle, (json.dumps(line) + "\n").encode())


async def run(
    world: World,
    host: Host,
    line: str,
    log: CommandLog,
    stdin: Stdin | None = None,
    *,
    shell: Shell | None = None,
) -> AsyncIterator[Chunk | Ended]:
    """The command's output and, last, how it ended; or `LinkCut`."""
    rc: int | None = None
    mysteries: list[str] = []
    fresh, shell = shell is None, shell or Shell.login(world, host, layout.USER)
    try:
        # Scenarios and the log speak of the command behind the preamble.
        sent, line = line, line.removeprefix(PREAMBLE)
        for piece in await _logged_in(shell, sent) if fresh else ():
            yield piece
        if reply := next((r for r in world.replies if r.answers_host(host.name, line)), None):
            async for piece in _replied(reply):
                yield piece
            rc = reply.rc
            yield Ended(reply.rc, reply.signal)
            return
        for noise in world.noises:
            for _ in range(noise.blocks(host.name, line)):
                yield Chunk(noise.block, error=True)
        mysteries = shell.journal.mysteries
        news = asyncio.Event()
        streams = Streams(stdin or Stdin(), flush=news.set)
        work = asyncio.create_task(_run_line(shell, line, streams))
        async for piece in _told_meanwhile(work, streams, news):
            yield piece
        rc = work.result()
        world.timeline.changed()
        for severing in world.severings:
            if severing.cuts(host.name, line):
                raise LinkCut(severing.where)
        for piece in _taken(streams):
            yield piece
        yield Ended(rc)
    finally:
        log.write(host.name, line, rc, mysteries)


async def run_each(
    world: World, host: Host, line: str, log: CommandLog, stdin: Stdin
) -> AsyncIterator[Chunk | Ended]:
    """The same; of a bundle of commands, a scenario may answer each by itself."""
    if AFTER_EACH not in line:
        async for piece in run(world, host, line, log, stdin):
            yield piece
        return
    shell, streams = Shell.login(world, host, layout.USER), Streams()
    for piece in await _logged_in(shell, line):
        yield piece
    for command in line.split(AFTER_EACH)[:-1]:
        async for piece in run(world, host, command, log, shell=shell):
            if isinstance(piece, Ended):
                streams.out += f"{STATUS}{piece.rc}\n".encode()
                streams.err += f"{STATUS}0\n".encode()
            else:
                (streams.err if piece.error else streams.out).extend(piece.data)
    for piece in _taken(streams):
        yield piece
    yield Ended(0)


async def _logged_in(shell: Shell, sent: str) -> list[Chunk]:
    streams, files = Streams(), shell.host.files
    for path in filter(files.has, ("/etc/default/locale", f"{layout.HOME}/.bashrc")):
        await shell.run_line(files.read(path).decode(errors="replace"), streams)
    if sent.startswith(PREAMBLE):
        await shell.run_line(PREAMBLE, streams)
    return _taken(streams)


async def _told_meanwhile(
    work: asyncio.Task[int], streams: Streams, news: asyncio.Event
) -> AsyncIterator[Chunk]:
    """What is flushed before the command ends. A client that goes away ends it."""
    try:
        while not work.done():
            waiting = asyncio.create_task(news.wait())
            await asyncio.wait({work, waiting}, return_when=asyncio.FIRST_COMPLETED)
            waiting.cancel()
            if news.is_set() and not work.done():
                news.clear()
                for piece in _taken(streams):
                    yield piece
    finally:
        work.cancel()
        await asyncio.wait({work})


def _taken(streams: Streams) -> list[Chunk]:
    taken = [Chunk(bytes(streams.out), False), Chunk(bytes(streams.err), True)]
    streams.out.clear()
    streams.err.clear()
    return [chunk for chunk in taken if chunk.data]


async def _run_line(shell: Shell, line: str, streams: Streams) -> int:
    try:
        return await shell.run_line(line, streams)
    except Exception as defect:  # a client must not wait for what the lab got wrong
        shell.journal.mysteries.append(f"defect: {type(defect).__name__}: {defect}")
        streams.err += f"the lab failed: {type(defect).__name__}: {defect}\n".encode()
        return _DEFECT


async def _replied(reply: Reply) -> AsyncIterator[Chunk]:
    await reply.take()
    for chunk in [Chunk(reply.stdout, False), Chunk(reply.stderr, True)] * reply.repeat:
        if chunk.data:
            yield chunk
    if reply.cut is not None:
        raise LinkCut(reply.cut)
