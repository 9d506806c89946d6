"""What the shell's constructs do. Each takes its parts, a shell and streams, and gives a status."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial
from typing import TYPE_CHECKING

from rke2_acceptance.lab.shell.builtins import BUILTINS
from rke2_acceptance.lab.shell.expansion import Word, fields, joined
from rke2_acceptance.lab.shell.redirects import Redirect, redirected
from rke2_acceptance.lab.shell.streams import Exit, Stdin, Streams
from rke2_acceptance.lab.tools.call import Call

if TYPE_CHECKING:
    from rke2_acceptance.lab.shell.interpreter import Shell

Command = Callable[["Shell", Streams], Awaitable[int]]
_LOOP_LIMIT = 10_000
_FIRST_PID = 41_000


async def script(chains: list[Command], shell: Shell, io: Streams) -> int:
    """`A; B`."""
    for each in chains:
        shell.status = await each(shell, io)
    return shell.status


async def chain(links: list[tuple[str, bool, Command]], shell: Shell, io: Streams) -> int:
    """`A && ! B || C`; only a failure that nothing tests ends a shell under `set -e`."""
    for operator, negated, command in links:
        tested = True
        if not operator or (operator == "&&") == (shell.status == 0):
            rc, tested = await command(shell, io), negated
            shell.status = int(not rc) if negated else rc
    if shell.errexit and shell.status and not tested:
        raise Exit(shell.status)
    return shell.status


async def pipeline(commands: list[Command], shell: Shell, io: Streams) -> int:
    """`A | B`, one after the other."""
    stdin, rc = io.stdin, 0
    for command in commands:
        out = io.out if command is commands[-1] else bytearray()
        status = await subshell(command, shell, Streams(stdin, out, io.err, io.flush))
        stdin, rc = Stdin(bytes(out)), status or (rc if shell.pipefail else 0)
    return rc


async def subshell(command: Command, shell: Shell, io: Streams) -> int:
    """`( A )`."""
    return await shell.child().run(command, io)


async def background(command: Command, shell: Shell, io: Streams) -> int:
    """`A &`; the end of the shell does not end it."""
    jobs = shell.journal.children
    jobs[str(_FIRST_PID + len(jobs))] = shell.world.timeline.run(shell.child().run(command, io))
    return 0


async def substitute(command: Command, shell: Shell, io: Streams) -> str:
    """What `$(A)` stands for."""
    inner = Streams(io.stdin, err=io.err)
    shell.substituted = await subshell(command, shell, inner)
    return inner.out.decode(errors="surrogateescape").rstrip("\n")


async def _holds(condition: Command, shell: Shell, io: Streams) -> bool:
    errexit, shell.errexit = shell.errexit, False
    rc = await condition(shell, io)
    shell.errexit = errexit
    return rc == 0


async def branch(test: Command, yes: Command, no: Command | None, shell: Shell, io: Streams) -> int:
    """`if`."""
    chosen = yes if await _holds(test, shell, io) else no
    return await chosen(shell, io) if chosen else 0


async def for_each(name: str, words: list[Word], body: Command, shell: Shell, io: Streams) -> int:
    """`for`."""
    rc = 0
    for value in await fields(words, shell, io):
        shell.variables[name] = value
        rc = await body(shell, io)
    return rc


async def loop(keyword: str, test: Command, body: Command, shell: Shell, io: Streams) -> int:
    """`while` or `until`."""
    rc = 0
    for _ in range(_LOOP_LIMIT):
        if await _holds(test, shell, io) == (keyword == "until"):
            break
        rc = await body(shell, io)
    return rc


async def define(name: str, body: Command, shell: Shell, _io: Streams) -> int:
    """`name() body`."""
    shell.functions = {**shell.functions, name: body}
    return 0


async def simple(
    values: dict[str, Word], words: list[Word], redirects: list[Redirect], shell: Shell, io: Streams
) -> int:
    """`NAME=value WORDS… >file`: a function, a builtin or a program."""
    shell.substituted = 0
    argv = await fields(words, shell, io)
    assigned = {name: await joined(word, shell, io) for name, word in values.items()}
    return await redirected(redirects, partial(_run, assigned, argv), shell, io)


async def _run(assigned: dict[str, str], argv: list[str], shell: Shell, io: Streams) -> int:
    if not argv:
        shell.variables |= assigned
        return shell.substituted
    if argv[0] in shell.functions:
        outer, shell.arguments = shell.arguments, argv[1:]
        rc = await shell.functions[argv[0]](shell, io)
        shell.arguments = outer
        return rc
    if argv[0] in BUILTINS:
        before = {name: shell.variables[name] for name in assigned if name in shell.variables}
        shell.variables |= assigned
        rc = await Call(shell, tuple(argv), io).run(BUILTINS[argv[0]])
        shell.variables = {k: v for k, v in shell.variables.items() if k not in assigned} | before
        return rc
    inner = shell.child(variables=shell.variables | assigned) if assigned else shell
    return await inner.execute(argv, io)
