"""Runs a command line as a host's sshd would, and logs anything that the lab does not model."""

import asyncio
import shlex
from collections.abc import AsyncIterator
from typing import NamedTuple

from rke2_acceptance.cluster.queries.preamble import (
    BUNDLED_COMMAND_SUFFIX,
    COMMAND_PREAMBLE,
    EXIT_STATUS_MARKER,
    SUDO_CHECK,
    SUDO_WITH_PROMPT,
)
from rke2_acceptance.lab.command_log import CommandLog
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.replies import CannedReply
from rke2_acceptance.lab.shell.interpreter import Shell
from rke2_acceptance.lab.shell.streams import Stdin, Streams

_INTERNAL_ERROR_EXIT_CODE = 70
_SUDO_ATTEMPTS = 3


class LinkCutError(Exception):
    """The connection dropped during a command. The argument is its `CutLocation`."""


class OutputChunk(NamedTuple):
    """A chunk of a command's stdout or stderr."""

    data: bytes
    is_stderr: bool


class CommandExit(NamedTuple):
    """A command's exit status, or the name of the signal that killed it."""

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
    """Run a command and yield its output, followed by its `CommandExit`.

    Raise `LinkCutError` if a fault drops the connection.
    """
    rc: int | None = None
    unsupported: list[str] = []
    absent: list[str] = []
    fresh, shell = shell is None, shell or Shell.login(world, host, host.machine.user)
    try:
        # Scenarios and the log refer to the command without its preamble.
        sent, line = line, line.removeprefix(COMMAND_PREAMBLE)
        for chunk in await _run_login_scripts(shell, sent) if fresh else ():
            yield chunk
        if reply := next(
            (
                candidate
                for candidate in world.replies
                if candidate.matches_host_command(host.name, line)
            ),
            None,
        ):
            async for chunk in _stream_canned_reply(reply):
                yield chunk
            rc = reply.rc
            yield CommandExit(reply.rc, reply.signal)
            return
        for noise in world.stderr_noises:
            for _ in range(noise.count_blocks(host.name, line)):
                yield OutputChunk(noise.block, is_stderr=True)
        unsupported = shell.session.unsupported
        shell.session.absent = absent
        flushed = asyncio.Event()
        streams = Streams(stdin or Stdin(), flush=flushed.set)
        task = asyncio.create_task(_run_line_catching_errors(shell, line, streams))
        async for chunk in _stream_flushed_output(task, streams, flushed):
            yield chunk
        rc = task.result()
        world.timeline.notify_watchers()
        for link_cut in world.pending_link_cuts:
            if link_cut.consume_if_matches(host.name, line):
                raise LinkCutError(link_cut.location)
        for chunk in _drain_streams(streams):
            yield chunk
        yield CommandExit(rc)
    finally:
        log.write(host.name, line, rc, unsupported, absent)
        if rc == 0:
            world.run_triggers(host.name, line)


async def run_ssh_command_batch(
    world: World, host: Host, line: str, log: CommandLog, stdin: Stdin
) -> AsyncIterator[OutputChunk | CommandExit]:
    """Run a command line like `run_ssh_command`, but split a bundle into its commands.

    This lets a scenario reply to each bundled command separately.
    """
    shell = Shell.login(world, host, host.machine.user)
    if line.startswith(SUDO_WITH_PROMPT):
        prompt, _, _, script, *_ = shlex.split(line.removeprefix(SUDO_WITH_PROMPT))
        async for chunk in _ask_for_sudo_password(host, prompt, stdin, log):
            yield chunk
            if isinstance(chunk, CommandExit):
                return
        line = script[script.index(COMMAND_PREAMBLE) :]
        shell = shell.fork(user="root")
    elif line.startswith(SUDO_CHECK):
        streams = Streams()
        await shell.run_line(SUDO_CHECK, streams)
        for output in _drain_streams(streams):
            yield output
        if shell.has_exited:
            log.write(host.name, SUDO_CHECK, 1, [])
            yield CommandExit(1)
            return
        line = line.removeprefix(SUDO_CHECK)
    for chunk in await _run_login_scripts(shell, line):
        yield chunk
    if BUNDLED_COMMAND_SUFFIX in line:
        chunks = _run_bundle(shell, line, log)
    else:
        chunks = run_ssh_command(world, host, line, log, stdin, shell=shell)
    async for chunk in chunks:
        yield chunk


async def _ask_for_sudo_password(
    host: Host, prompt: str, stdin: Stdin, log: CommandLog
) -> AsyncIterator[OutputChunk | CommandExit]:
    """Yield the output of `sudo -S`, and its exit if it fails. Each wrong password is logged."""
    if host.sudo:
        return
    message = f"sudo: {_SUDO_ATTEMPTS} incorrect password attempts\n"
    for attempt in range(_SUDO_ATTEMPTS):
        apology = "Sorry, try again.\n" if attempt else ""
        yield OutputChunk((apology + prompt.replace("%%", "%")).encode(), is_stderr=True)
        response = await stdin.read_line()
        if not response:
            message = "\nsudo: no password was provided\n"
            break
        if response.decode(errors="replace").removesuffix("\n") == host.sudo_password:
            return
        log.write(host.name, "sudo -S", 1, [])
    yield OutputChunk(message.encode(), is_stderr=True)
    yield CommandExit(1)


async def _run_bundle(
    shell: Shell, line: str, log: CommandLog
) -> AsyncIterator[OutputChunk | CommandExit]:
    """Run each command of a bundle, and yield their output with the markers between them."""
    streams = Streams()
    status = CommandExit(0)
    for command in line.split(BUNDLED_COMMAND_SUFFIX)[:-1]:
        async for chunk in run_ssh_command(shell.world, shell.host, command, log, shell=shell):
            if isinstance(chunk, CommandExit) and shell.has_exited:
                status = chunk
            elif isinstance(chunk, CommandExit):
                streams.out += f"{EXIT_STATUS_MARKER}{chunk.rc}\n".encode()
                streams.err += f"{EXIT_STATUS_MARKER}0\n".encode()
            else:
                (streams.err if chunk.is_stderr else streams.out).extend(chunk.data)
        if shell.has_exited:
            break
    for chunk in _drain_streams(streams):
        yield chunk
    yield status


async def _run_login_scripts(shell: Shell, command_line: str) -> list[OutputChunk]:
    """Run the simulated shell's startup files and command preamble; return their output."""
    streams, files = Streams(), shell.host.files
    for path in filter(files.exists, ("/etc/default/locale", f"{shell.host.machine.home}/.bashrc")):
        await shell.run_line(files.read(path).decode(errors="replace"), streams)
    if command_line.startswith(COMMAND_PREAMBLE):
        await shell.run_line(COMMAND_PREAMBLE, streams)
    return _drain_streams(streams)


async def _stream_flushed_output(
    task: asyncio.Task[int], streams: Streams, flushed: asyncio.Event
) -> AsyncIterator[OutputChunk]:
    """Yield the output that a running command flushes. Cancel it if the client disconnects."""
    try:
        while not task.done():
            waiting = asyncio.create_task(flushed.wait())
            await asyncio.wait({task, waiting}, return_when=asyncio.FIRST_COMPLETED)
            waiting.cancel()
            if flushed.is_set() and not task.done():
                flushed.clear()
                for chunk in _drain_streams(streams):
                    yield chunk
    finally:
        task.cancel()
        await asyncio.wait({task})


def _drain_streams(streams: Streams) -> list[OutputChunk]:
    """Return the buffered stdout and stderr as chunks, and clear the buffers."""
    taken = [OutputChunk(bytes(streams.out), False), OutputChunk(bytes(streams.err), True)]
    streams.out.clear()
    streams.err.clear()
    return [chunk for chunk in taken if chunk.data]


async def _run_line_catching_errors(shell: Shell, line: str, streams: Streams) -> int:
    """Run a command line, turning any exception into an error message and exit code."""
    # A bug in the lab must not leave the client waiting.
    try:
        shell.host.synchronize_files()
        status = await shell.run_line(line, streams)
        shell.host.synchronize_files()
    except Exception as error:
        shell.session.unsupported.append(f"defect: {type(error).__name__}: {error}")
        streams.err += f"the lab failed: {type(error).__name__}: {error}\n".encode()
        return _INTERNAL_ERROR_EXIT_CODE
    return status


async def _stream_canned_reply(reply: CannedReply) -> AsyncIterator[OutputChunk]:
    """Yield a fixed response's output after its delay, then disconnect if it says so."""
    await reply.consume_and_wait()
    for chunk in [OutputChunk(reply.stdout, False), OutputChunk(reply.stderr, True)] * reply.repeat:
        if chunk.data:
            yield chunk
    if reply.cut is not None:
        raise LinkCutError(reply.cut)
