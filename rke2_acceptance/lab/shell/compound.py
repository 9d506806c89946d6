"""The shell's redirections and compound commands. Each takes its parts, a shell and streams."""

import asyncio
import re
from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial

from rke2_acceptance.lab.components.cilium.cilium import HEALTH_PORT
from rke2_acceptance.lab.model.filesystem import FileError
from rke2_acceptance.lab.model.world import TcpOutcome
from rke2_acceptance.lab.shell.builtins import BUILTINS
from rke2_acceptance.lab.shell.expansion import Word, expand_to_arguments, expand_to_string
from rke2_acceptance.lab.shell.streams import ShellExitError, Stdin, Streams
from rke2_acceptance.lab.tools.call import Invocation
from rke2_acceptance.lab.tools.network import CONNECT_ERROR_MESSAGES, SYN_TIMEOUT_SECONDS
lazy from rke2_acceptance.lab.shell.interpreter import Shell

Redirect = tuple[str, str, Word]
"""A redirection: the stream (`&` means stdout and stderr), the operator and the target."""

ShellCommand = Callable[["Shell", Streams], Awaitable[int]]
_MAX_LOOP_ITERATIONS = 10_000
_FIRST_PID = 41_000


async def run_with_redirects(
    redirects: list[Redirect], body: ShellCommand, shell: Shell, outer_streams: Streams
) -> int:
    """Apply the redirections from left to right and run `body`, unless one of them fails."""
    if not redirects:
        return await body(shell, outer_streams)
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
    try:
        rc = await body(shell, io)
    except ShellExitError:
        flush()
        raise
    flush()
    return rc


async def _open_dev_tcp(shell: Shell, address: str, port: int, io: Streams) -> None:
    """Connect as bash's `/dev/tcp/ADDRESS/PORT` does; raise `FileError` on failure."""
    attempt = shell.world.connect(shell.host, address, port)
    outcome = attempt.outcome
    # A program that the lab does not simulate accepts a connection, but serves nothing.
    if attempt.host and attempt.port in attempt.host.foreign_listeners:
        return
    # Gates repeat the test of Cilium's tunnel, so its timeout would make rehearsals slow.
    if outcome is TcpOutcome.DROPPED and (attempt.host or port != HEALTH_PORT):
        await asyncio.sleep(SYN_TIMEOUT_SECONDS)
    if outcome is not TcpOutcome.OPEN:
        shell.fail(io, f"connect: {CONNECT_ERROR_MESSAGES[outcome]}")
        raise FileError(address, CONNECT_ERROR_MESSAGES[outcome])


async def run_script(chains: list[ShellCommand], shell: Shell, io: Streams) -> int:
    """Run the commands in sequence, as in `A; B`, and return the last exit status."""
    for command in chains:
        shell.status = await command(shell, io)
    return shell.status


async def run_and_or_list(
    links: list[tuple[str, bool, ShellCommand]], shell: Shell, io: Streams
) -> int:
    """Run a list such as `A && ! B || C`. Under `set -e`, an untested failure exits the shell."""
    for operator, negated, command in links:
        tested = True
        if not operator or (operator == "&&") == (shell.status == 0):
            rc, tested = await command(shell, io), negated
            shell.status = int(not rc) if negated else rc
    if shell.errexit and shell.status and not tested:
        raise ShellExitError(shell.status)
    return shell.status


async def run_pipeline(commands: list[ShellCommand], shell: Shell, io: Streams) -> int:
    """Run the commands of a pipeline one after the other, and return its exit status."""
    stdin, rc = io.stdin, 0
    for command in commands:
        out = io.out if command is commands[-1] else bytearray()
        status = await run_subshell(command, shell, Streams(stdin, out, io.err, io.flush))
        stdin, rc = Stdin(bytes(out)), status or (rc if shell.pipefail else 0)
    return rc


async def run_subshell(command: ShellCommand, shell: Shell, io: Streams) -> int:
    """Run the command in a subshell, as in `( A )`."""
    return await shell.fork().run(command, io)


async def run_in_background(command: ShellCommand, shell: Shell, io: Streams) -> int:
    """Start the command as a background job, as in `A &`. It outlives the shell."""
    jobs = shell.session.background_jobs
    jobs[str(_FIRST_PID + len(jobs))] = shell.world.timeline.start_task(
        shell.fork().run(command, io)
    )
    return 0


async def run_command_substitution(command: ShellCommand, shell: Shell, io: Streams) -> str:
    """Run `$(A)` and return its output without trailing newlines."""
    inner = Streams(io.stdin, err=io.err)
    shell.substitution_status = await run_subshell(command, shell, inner)
    return inner.out.decode(errors="surrogateescape").rstrip("\n")


async def _evaluate_condition(condition: ShellCommand, shell: Shell, io: Streams) -> bool:
    """Run a shell condition with `set -e` disabled and return whether it succeeded."""
    errexit, shell.errexit = shell.errexit, False
    rc = await condition(shell, io)
    shell.errexit = errexit
    return rc == 0


async def run_if(
    condition: ShellCommand,
    then_body: ShellCommand,
    else_body: ShellCommand | None,
    shell: Shell,
    io: Streams,
) -> int:
    """Run an `if` statement and return its exit status."""
    chosen = then_body if await _evaluate_condition(condition, shell, io) else else_body
    return await chosen(shell, io) if chosen else 0


async def run_for_loop(
    name: str, items: list[Word], body: ShellCommand, shell: Shell, io: Streams
) -> int:
    """Run a `for` loop and return its exit status."""
    rc = 0
    for value in await expand_to_arguments(items, shell, io):
        shell.variables[name] = value
        rc = await body(shell, io)
    return rc


async def run_while_loop(
    keyword: str, condition: ShellCommand, body: ShellCommand, shell: Shell, io: Streams
) -> int:
    """Run a `while` or `until` loop and return its exit status."""
    rc = 0
    for _ in range(_MAX_LOOP_ITERATIONS):
        if await _evaluate_condition(condition, shell, io) == (keyword == "until"):
            break
        rc = await body(shell, io)
    return rc


async def define_function(name: str, body: ShellCommand, shell: Shell, _io: Streams) -> int:
    """Define a shell function, as in `name() body`."""
    shell.functions = {**shell.functions, name: body}
    return 0


async def run_simple_command(
    assignments: dict[str, Word],
    arguments: list[Word],
    redirects: list[Redirect],
    shell: Shell,
    io: Streams,
) -> int:
    """Run a function, builtin or program with its assignments and redirections."""
    shell.substitution_status = 0
    argv = await expand_to_arguments(arguments, shell, io)
    assigned = {name: await expand_to_string(word, shell, io) for name, word in assignments.items()}
    return await run_with_redirects(
        redirects, partial(_dispatch_command, assigned, argv), shell, io
    )


async def _dispatch_command(
    assigned: dict[str, str], argv: list[str], shell: Shell, io: Streams
) -> int:
    """Run an assignment, shell function, builtin or program, and return its exit code."""
    if not argv:
        shell.variables |= assigned
        return shell.substitution_status
    if argv[0] in shell.functions:
        outer, shell.arguments = shell.arguments, argv[1:]
        rc = await shell.functions[argv[0]](shell, io)
        shell.arguments = outer
        return rc
    if argv[0] in BUILTINS:
        before = {name: shell.variables[name] for name in assigned if name in shell.variables}
        shell.variables |= assigned
        rc = await Invocation(shell, tuple(argv), io).run(BUILTINS[argv[0]])
        for name in assigned:
            shell.variables.pop(name, None)
        shell.variables |= before
        return rc
    inner = shell.fork(variables=shell.variables | assigned) if assigned else shell
    return await inner.execute(argv, io)
