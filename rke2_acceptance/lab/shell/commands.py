"""Runs one command line as sshd on a host would, and logs what the lab did not know."""

import asyncio
from collections.abc import AsyncIterator
from typing import NamedTuple

from rke2_acceptance.inventory.preamble import (
    BUNDLED_COMMAND_SUFFIX,
    COMMAND_PREAMBLE,
    EXIT_STATUS_MARKER,
)
from rke2_acceptance.lab.command_log import CommandLog
from rke2_acceptance.lab.model import layout
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.replies import CannedReply
from rke2_acceptance.lab.shell.interpreter import Shell
from rke2_acceptance.lab.shell.streams import Stdin, Streams

_INTERNAL_ERROR_EXIT_CODE = 70


class LinkCutError(Exception):
    """The link that its `CutLocation` names breaks in the middle of the answer."""


class OutputChunk(NamedTuple):
    """A piece of output; `is_stderr` says that it is of stderr."""

    data: bytes
    is_stderr: bool


class CommandExit(NamedTuple):
    """How the command ended: a status, or a signal's name."""

    rc: int
    signal: str | None = None


async def run_ssh_command(
    world: World,
    host: Host,
    line: str,
    log: CommandLog,
    stdin: Stdin | None = None,
    *,
    shell: Shell | None = None,
) -> AsyncIterator[OutputChunk | CommandExit]:
    """The command's output and, last, how it ended; or `LinkCutError`."""
    rc: int | None = None
    mysteries: list[str] = []
    fresh, shell = shell is None, shell or Shell.login(world, host, layout.SSH_USER)
    try:
        # Scenarios and the log speak of the command behind the preamble.
        sent, line = line, line.removeprefix(COMMAND_PREAMBLE)
        for piece in await _run_login_scripts(shell, sent) if fresh else ():
            yield piece
        if reply := next(
            (r for r in world.replies if r.matches_host_command(host.name, line)), None
        ):
            async for piece in _stream_canned_reply(reply):
                yield piece
            rc = reply.rc
            yield CommandExit(reply.rc, reply.signal)
            return
        for noise in world.stderr_noises:
            for _ in range(noise.count_blocks(host.name, line)):
                yield OutputChunk(noise.block, is_stderr=True)
        mysteries = shell.session.unsupported
        news = asyncio.Event()
        streams = Streams(stdin or Stdin(), flush=news.set)
        work = asyncio.create_task(_run_line_catching_errors(shell, line, streams))
        async for piece in _stream_flushed_output(work, streams, news):
            yield piece
        rc = work.result()
        world.timeline.notify_watchers()
        for severing in world.pending_link_cuts:
            if severing.consume_if_matches(host.name, line):
                raise LinkCutError(severing.location)
        for piece in _drain_streams(streams):
            yield piece
        yield CommandExit(rc)
    finally:
        log.write(host.name, line, rc, mysteries)


async def run_ssh_command_batch(
    world: World, host: Host, line: str, log: CommandLog, stdin: Stdin
) -> AsyncIterator[OutputChunk | CommandExit]:
    """The same; of a bundle of commands, a scenario may answer each by itself."""
    if BUNDLED_COMMAND_SUFFIX not in line:
        async for piece in run_ssh_command(world, host, line, log, stdin):
            yield piece
        return
    shell, streams = Shell.login(world, host, layout.SSH_USER), Streams()
    for piece in await _run_login_scripts(shell, line):
        yield piece
    for command in line.split(BUNDLED_COMMAND_SUFFIX)[:-1]:
        async for piece in run_ssh_command(world, host, command, log, shell=shell):
            if isinstance(piece, CommandExit):
                streams.out += f"{EXIT_STATUS_MARKER}{piece.rc}\n".encode()
                streams.err += f"{EXIT_STATUS_MARKER}0\n".encode()
            else:
                (streams.err if piece.is_stderr else streams.out).extend(piece.data)
    for piece in _drain_streams(streams):
        yield piece
    yield CommandExit(0)


async def _run_login_scripts(shell: Shell, command_line: str) -> list[OutputChunk]:
    streams, files = Streams(), shell.host.files
    for path in filter(files.exists, ("/etc/default/locale", f"{layout.SSH_USER_HOME}/.bashrc")):
        await shell.run_line(files.read(path).decode(errors="replace"), streams)
    if command_line.startswith(COMMAND_PREAMBLE):
        await shell.run_line(COMMAND_PREAMBLE, streams)
    return _drain_streams(streams)


async def _stream_flushed_output(
    task: asyncio.Task[int], streams: Streams, flushed: asyncio.Event
) -> AsyncIterator[OutputChunk]:
    """What is flushed before the command ends. A client that goes away ends it."""
    try:
        while not task.done():
            waiting = asyncio.create_task(flushed.wait())
            await asyncio.wait({task, waiting}, return_when=asyncio.FIRST_COMPLETED)
            waiting.cancel()
            if flushed.is_set() and not task.done():
                flushed.clear()
                for piece in _drain_streams(streams):
                    yield piece
    finally:
        task.cancel()
        await asyncio.wait({task})


def _drain_streams(streams: Streams) -> list[OutputChunk]:
    taken = [OutputChunk(bytes(streams.out), False), OutputChunk(bytes(streams.err), True)]
    streams.out.clear()
    streams.err.clear()
    return [chunk for chunk in taken if chunk.data]


async def _run_line_catching_errors(shell: Shell, line: str, streams: Streams) -> int:
    try:
        return await shell.run_line(line, streams)
    except Exception as defect:  # a client must not wait for what the lab got wrong
        shell.session.unsupported.append(f"defect: {type(defect).__name__}: {defect}")
        streams.err += f"the lab failed: {type(defect).__name__}: {defect}\n".encode()
        return _INTERNAL_ERROR_EXIT_CODE


async def _stream_canned_reply(reply: CannedReply) -> AsyncIterator[OutputChunk]:
    await reply.consume_and_wait()
    for chunk in [OutputChunk(reply.stdout, False), OutputChunk(reply.stderr, True)] * reply.repeat:
        if chunk.data:
            yield chunk
    if reply.cut is not None:
        raise LinkCutError(reply.cut)
