"""Programs that look at files without reading them."""

import operator
import posixpath
import re
from fnmatch import fnmatchcase
from itertools import takewhile

from rke2_acceptance.lab.model.filesystem import PERMISSION_DENIED, Entry, FileError, Kind, ls_mode
from rke2_acceptance.lab.tools.call import Call, UsageError, quoted

_TYPES = {"f": Kind.FILE, "d": Kind.FOLDER, "l": Kind.LINK}


async def stat(call: Call) -> None:
    """`stat [-L] -c FORMAT PATHS…`."""
    options = call.options("-L|--dereference", "-c|--format")
    if "-c" not in options:
        raise UsageError("stat: the lab prints with -c only")
    for path in options.rest:
        with call.trying(f"cannot statx '{path}'"):
            entry = call.files.entry(call.path(path), call.user, follow="-L" in options)
            call.say(_formatted(call, options.values["-c"], path, entry))


def _formatted(call: Call, form: str, path: str, entry: Entry) -> str:
    kind = str(entry.kind)
    if entry.kind is Kind.FILE and not entry.length:
        kind = "regular empty file"
    values = {
        "a": f"{entry.mode:o}",
        "U": entry.owner,
        "G": entry.group,
        "F": call.translated(kind),
        "n": path,
        "s": str(entry.length),
        "A": ls_mode(entry),
        "N": f"'{path}'",
        "Y": str(int(entry.modified or call.world.seed.born.timestamp())),
        # A file system that does not know says 0.
        "W": str(int(entry.born or 0)),
        "u": "0" if entry.owner == "root" else "1000",
        "g": "0" if entry.group == "root" else "1000",
    }
    for unknown in set(re.findall("%(.?)", form)) - values.keys():
        call.mystery(f"stat %{unknown}")
    return re.sub("%(.?)", lambda match: values.get(match[1], "?"), form)


async def ls(call: Call) -> None:
    """`ls [-l] [-a] [-d] [-1] PATHS…`."""
    options = call.options("-l -a|-A -d -1 -h -n -q", rc=2)

    def show(name: str, entry: Entry) -> None:
        when = f"{call.world.seed.born:%b %e %H:%M}"
        if "-l" in options:
            name += f" -> {entry.target}" if entry.kind is Kind.LINK else ""
            call.write(f"{ls_mode(entry)} 1 {entry.owner} {entry.group} {entry.length} {when} ")
        call.say(name)

    for path in options.rest or ["."]:
        with call.trying(f"cannot access '{path}'", 2):
            real, entry = call.files.resolve(call.path(path), call.user)
            if entry.kind is not Kind.FOLDER or "-d" in options:
                show(path, entry)
            elif not entry.allows(call.user, 4):
                call.fail(f"ls: cannot open directory '{path}': {PERMISSION_DENIED}", 2)
            else:
                call.write(f"{path}:\n" if options.rest[1:] else "")
                call.write("total 0\n" if "-l" in options else "")
                for name in call.files.children(real):
                    if "-a" in options or not name.startswith("."):
                        show(name, call.files.entry(posixpath.join(real, name), follow=False))


async def find(call: Call) -> None:
    """`find PATHS… [-maxdepth N] [-name GLOB] [-type f|d|l] [( -name GLOB -o -name GLOB … )]`."""
    paths = list(takewhile(lambda word: not word.startswith(("-", "(")), call.arguments))
    words = [word for word in call.arguments[len(paths) :] if word != "-print"]
    globs = []
    if "(" in words and ")" in words:
        group = slice(words.index("("), words.index(")") + 1)
        inside, words[group] = words[group], []
        if set(inside[1::3]) != {"-name"} or set(inside[3::3]) - {"-o"} != {")"}:
            raise UsageError("find: the lab knows `( -name GLOB -o -name GLOB … )` only")
        globs = inside[2::3]
    for word in words[::2]:
        if word not in ("-maxdepth", "-mindepth", "-name", "-type"):
            raise UsageError(f"find: unknown predicate `{word}'")
    if len(words) % 2:
        raise UsageError(f"find: missing argument to `{words[-1]}'")
    tests = dict(zip(words[::2], words[1::2], strict=True))
    if 2 * len(tests) < len(words):
        raise UsageError("find: the lab knows each test once only")
    globs = globs or [tests.get("-name", "*")]

    def visit(path: str, depth: int) -> None:
        with call.trying(quoted(path)):
            real, entry = call.files.resolve(call.path(path), call.user, follow=False)
            named = any(fnmatchcase(posixpath.basename(real), glob) for glob in globs)
            typed = "-type" not in tests or entry.kind is _TYPES.get(tests["-type"])
            if named and typed and depth >= int(tests.get("-mindepth", 0)):
                call.say(path)
            if entry.kind is Kind.FOLDER and depth < int(tests.get("-maxdepth", 99)):
                if not entry.allows(call.user, 5):
                    raise FileError(path, PERMISSION_DENIED)
                for name in call.files.children(real):
                    visit(posixpath.join(path, name), depth + 1)

    for path in paths or ["."]:
        visit(path, 0)


async def readlink(call: Call) -> None:
    """`readlink [-f] PATHS…`."""
    options = call.options("-f|-e")
    for path in options.rest:
        entry = call.shell.entry(path, follow="-f" in options)
        if entry and "-f" in options:
            call.say(call.files.resolve(call.path(path), call.user)[0])
        elif entry and entry.kind is Kind.LINK:
            call.say(entry.target)
        else:
            call.rc = 1


async def test(call: Call) -> int:
    """`test EXPRESSION` and `[ EXPRESSION ]` with one operator, and `!`."""
    words = list(call.arguments)
    if call.name == "[" and (not words or words.pop() != "]"):
        raise UsageError("[: missing `]'", 2)
    return 0 if _holds(call, words) else 1


def _holds(call: Call, words: list[str]) -> bool:
    match words:
        case ["!", *rest]:
            return not _holds(call, rest)
        case [] | [_]:
            return any(words)
        case ["-z" | "-n" as sign, text]:
            return bool(text) == (sign == "-n")
        case [sign, path]:
            entry = call.shell.entry(path, follow=sign not in ("-L", "-h"))
            return entry is not None and _is(call, entry, sign)
        case [left, "=" | "==" | "!=" as sign, right]:
            return (left == right) != (sign == "!=")
        case [left, "-eq" | "-ne" | "-gt" | "-ge" | "-lt" | "-le" as sign, right]:
            try:
                return bool(getattr(operator, sign[1:])(int(left), int(right)))
            except ValueError:
                raise UsageError("test: integer expression expected", 2) from None
    raise UsageError(f"{call.name}: too many arguments", 2)


def _is(call: Call, entry: Entry, sign: str) -> bool:
    if kind := {"-f": Kind.FILE, "-d": Kind.FOLDER, "-L": Kind.LINK, "-h": Kind.LINK}.get(sign):
        return entry.kind is kind
    if need := {"-r": 4, "-w": 2, "-x": 1}.get(sign):
        return entry.allows(call.user, need)
    if sign in ("-p", "-S"):  # The lab has neither pipes nor sockets among its files.
        return False
    if sign not in ("-e", "-s"):
        raise UsageError(f"{call.name}: {sign}: unary operator expected", 2)
    return sign == "-e" or entry.length > 0
