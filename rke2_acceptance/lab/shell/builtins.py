"""The commands that belong to the shell itself."""

import asyncio
import posixpath
from collections.abc import Awaitable, Callable

from rke2_acceptance.lab.model.filesystem import NOT_A_FOLDER, PERMISSION_DENIED, FileError, Kind
from rke2_acceptance.lab.shell.streams import Exit
from rke2_acceptance.lab.tools.call import Call, UsageError

_KILLED, _NOT_A_CHILD = 143, 127
_LETTERS = {"e": "errexit", "u": "nounset", "x": "xtrace"}


async def _setting(call: Call) -> None:
    """The builtins that only read or change the shell's own state."""
    shell = call.shell
    match call.argv:
        case [":", *_]:
            pass
        case ["exit", *status]:
            raise Exit(int(status[0]) & 255 if status else shell.status)
        case ["export", *words]:
            shell.variables |= dict(word.split("=", 1) for word in words if "=" in word)
        case ["unset", *names]:
            shell.variables = {k: value for k, value in shell.variables.items() if k not in names}
        case ["pwd", *_]:
            call.say(shell.cwd)
        case ["shift", *count]:
            shell.arguments = shell.arguments[int(count[0]) if count else 1 :]
        case ["trap", line, "EXIT" | "0"]:
            shell.exit_trap = "" if line == "-" else line
        case ["umask"]:
            call.say(f"{shell.umask:04o}")
        case ["umask", mask] if not mask.strip("01234567"):
            shell.umask = int(mask, 8)
        case _:
            raise UsageError(f"{shell.name}: the lab does not know `{' '.join(call.argv)}`")


async def _set(call: Call) -> None:
    words = iter(call.arguments)
    for word in words:
        if word == "--":
            call.shell.arguments = list(words)
        for letter in word[1:] if word != "--" else "":
            option = next(words, "") if letter == "o" else _LETTERS.get(letter)
            if option not in (*_LETTERS.values(), "pipefail") or word[0] not in "-+":
                raise UsageError(f"{call.shell.name}: the lab does not know `set {word}`", 2)
            if option != "xtrace":  # The trace is not printed.
                setattr(call.shell, option, word[0] == "-")


async def _exec(call: Call) -> None:
    if call.arguments:
        raise Exit(await call.shell.execute(call.arguments, call.streams))


async def _cd(call: Call) -> None:
    wanted = call.arguments[0] if call.arguments else call.shell.variables["HOME"]
    path, call.name = posixpath.normpath(call.path(wanted)), call.shell.name
    with call.trying(f"cd: {wanted}"):
        entry = call.files.entry(path, call.user)
        if entry.kind is not Kind.FOLDER or not entry.allows(call.user, 1):
            raise FileError(path, PERMISSION_DENIED if entry.kind is Kind.FOLDER else NOT_A_FOLDER)
        call.shell.cwd = call.shell.variables["PWD"] = path


async def _read(call: Call) -> int:
    *names, last = call.options("-r -s", rc=2).rest or ["REPLY"]
    line, between = await call.streams.stdin.line(), call.shell.variables.get("IFS", " \t")
    text, blanks = line.decode(errors="replace").rstrip("\n"), "".join({*between} & {*" \t"})
    for name in names:
        text = text.lstrip(blanks)
        end = next((at for at, letter in enumerate(text) if letter in between), len(text))
        call.shell.variables[name], text = text[:end], text[end + 1 :]
    call.shell.variables[last] = text.strip(blanks)
    return 0 if line.endswith(b"\n") else 1


async def _command(call: Call) -> int:
    options, rc = call.options("-v", stop_at_first=True), 1
    if call.name == "command" and options.rest and "-v" not in options:
        return await call.shell.execute(options.rest, call.streams)
    for name in options.rest:
        if path := name if name in BUILTINS else call.shell.find(name):
            call.say(f"{name} is {path}" if call.name == "type" else path)
            rc = 0
        elif call.name == "type":
            call.complain(f"{call.shell.name}: type: {name}: not found")
    return rc


async def _kill(call: Call) -> int:
    pids = [word for word in call.arguments if not word.startswith("-")]
    for pid in pids:
        task = call.shell.journal.children.get(pid)
        if task is None or task.done():
            call.fail(f"{call.shell.name}: kill: ({pid}) - No such process")
        elif "-0" not in call.arguments:
            task.cancel()
    usage = "kill: usage: kill [-s sigspec | -n signum | -sigspec] pid | jobspec ..."
    return call.rc if pids else call.fail(usage, 2)


async def _wait(call: Call) -> int:
    for pid in call.arguments or list(call.shell.journal.children):
        rc = _NOT_A_CHILD
        if task := call.shell.journal.children.get(pid):
            await asyncio.wait({task})
            rc = _KILLED if task.cancelled() else task.result()
    return rc if call.arguments else 0


BUILTINS: dict[str, Callable[[Call], Awaitable[int | None]]] = {
    **dict.fromkeys((":", "exit", "export", "pwd", "shift", "trap", "umask", "unset"), _setting),
    "cd": _cd,
    "command": _command,
    "exec": _exec,
    "kill": _kill,
    "read": _read,
    "set": _set,
    "type": _command,
    "wait": _wait,
}
