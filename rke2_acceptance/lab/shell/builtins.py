"""The shell's builtin commands."""

import asyncio
import posixpath
from collections.abc import Awaitable, Callable

from rke2_acceptance.lab.model.filesystem import (
    NOT_A_DIRECTORY,
    PERMISSION_DENIED,
    FileError,
    FileType,
)
from rke2_acceptance.lab.shell.streams import ShellExitError
from rke2_acceptance.lab.tools.call import Invocation, UsageError

_KILLED_EXIT_CODE, _NOT_A_CHILD_EXIT_CODE = 143, 127
_SET_OPTIONS_BY_LETTER = {"e": "errexit", "u": "nounset", "x": "xtrace"}


async def _run_state_builtin(call: Invocation) -> None:
    """Run a builtin that only reads or changes the shell's own state."""
    shell = call.shell
    match call.argv:
        case [":", *_]:
            pass
        case ["exit", *status]:
            raise ShellExitError(int(status[0]) & 255 if status else shell.status)
        case ["export", *arguments]:
            shell.variables |= dict(word.split("=", 1) for word in arguments if "=" in word)
        case ["unset", *names]:
            shell.variables = {k: value for k, value in shell.variables.items() if k not in names}
        case ["pwd", *_]:
            call.print_lines(shell.cwd)
        case ["shift", *count]:
            shell.arguments = shell.arguments[int(count[0]) if count else 1 :]
        case ["trap", line, "EXIT" | "0"]:
            shell.exit_trap = "" if line == "-" else line
        case ["trap", _, "TERM"]:
            pass  # The lab ends a process by cancelling it, without a signal.
        case ["umask"]:
            call.print_lines(f"{shell.umask:04o}")
        case ["umask", mask] if not mask.strip("01234567"):
            shell.umask = int(mask, 8)
        case _:
            raise UsageError(f"{shell.name}: the lab does not know `{' '.join(call.argv)}`")


async def _builtin_set(call: Invocation) -> None:
    """Simulate the shell's `set`, which changes options or positional arguments."""
    arguments = iter(call.arguments)
    for word in arguments:
        if word == "--":
            call.shell.arguments = list(arguments)
        for letter in word[1:] if word != "--" else "":
            option = next(arguments, "") if letter == "o" else _SET_OPTIONS_BY_LETTER.get(letter)
            if option not in (*_SET_OPTIONS_BY_LETTER.values(), "pipefail") or word[0] not in "-+":
                raise UsageError(f"{call.shell.name}: the lab does not know `set {word}`", 2)
            if option != "xtrace":  # The trace is not printed.
                setattr(call.shell, option, word[0] == "-")


async def _builtin_exec(call: Invocation) -> None:
    """Simulate the shell's `exec` by running the command and exiting with its status."""
    if call.arguments:
        raise ShellExitError(await call.shell.execute(call.arguments, call.streams))


async def _builtin_cd(call: Invocation) -> None:
    """Simulate the shell's `cd`, which changes the working directory."""
    directory = call.arguments[0] if call.arguments else call.shell.variables["HOME"]
    path, call.name = posixpath.normpath(call.make_absolute(directory)), call.shell.name
    with call.report_file_errors(f"cd: {directory}"):
        entry = call.files.get_entry(path, call.user)
        if entry.kind is not FileType.DIRECTORY or not entry.allows(call.user, 1):
            raise FileError(
                path, PERMISSION_DENIED if entry.kind is FileType.DIRECTORY else NOT_A_DIRECTORY
            )
        call.shell.cwd = call.shell.variables["PWD"] = path


async def _builtin_read(call: Invocation) -> int:
    """Simulate the shell's `read`, which splits one line of stdin into variables."""
    *names, last = call.parse_options("-r -s", rc=2).positional or ["REPLY"]
    line, separators = await call.streams.stdin.read_line(), call.shell.variables.get("IFS", " \t")
    text, blanks = line.decode(errors="replace").rstrip("\n"), "".join({*separators} & {*" \t"})
    for name in names:
        text = text.lstrip(blanks)
        end = next((index for index, letter in enumerate(text) if letter in separators), len(text))
        call.shell.variables[name], text = text[:end], text[end + 1 :]
    call.shell.variables[last] = text.strip(blanks)
    return 0 if line.endswith(b"\n") else 1


async def _builtin_command_or_type(call: Invocation) -> int:
    """Simulate the shell's `command` and `type`, which run or locate a program."""
    options, rc = call.parse_options("-v", stop_at_first=True), 1
    if call.name == "command" and options.positional and "-v" not in options:
        return await call.shell.execute(options.positional, call.streams)
    for name in options.positional:
        if path := name if name in BUILTINS else call.shell.find_executable(name):
            call.print_lines(f"{name} is {path}" if call.name == "type" else path)
            rc = 0
        elif call.name == "type":
            call.print_error(f"{call.shell.name}: type: {name}: not found")
    return rc


async def _builtin_kill(call: Invocation) -> int:
    """Simulate the shell's `kill` by cancelling the given background jobs."""
    pids = [word for word in call.arguments if not word.startswith("-")]
    for pid in pids:
        task = call.shell.session.background_jobs.get(pid)
        if task is None or task.done():
            call.fail(f"{call.shell.name}: kill: ({pid}) - No such process")
        elif "-0" not in call.arguments:
            task.cancel()
    usage = "kill: usage: kill [-s sigspec | -n signum | -sigspec] pid | jobspec ..."
    return call.rc if pids else call.fail(usage, 2)


async def _builtin_wait(call: Invocation) -> int:
    """Simulate the shell's `wait` for background jobs and return its exit code."""
    for pid in call.arguments or list(call.shell.session.background_jobs):
        rc = _NOT_A_CHILD_EXIT_CODE
        if task := call.shell.session.background_jobs.get(pid):
            await asyncio.wait({task})
            rc = _KILLED_EXIT_CODE if task.cancelled() else task.result()
    return rc if call.arguments else 0


BUILTINS: dict[str, Callable[[Invocation], Awaitable[int | None]]] = {
    **dict.fromkeys(
        (":", "exit", "export", "pwd", "shift", "trap", "umask", "unset"), _run_state_builtin
    ),
    "cd": _builtin_cd,
    "command": _builtin_command_or_type,
    "exec": _builtin_exec,
    "kill": _builtin_kill,
    "read": _builtin_read,
    "set": _builtin_set,
    "type": _builtin_command_or_type,
    "wait": _builtin_wait,
}
