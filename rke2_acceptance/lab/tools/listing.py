"""Programs that list files or inspect their metadata."""

import operator
import posixpath
import re
from fnmatch import fnmatchcase
from itertools import takewhile

from rke2_acceptance.lab.model.filesystem import (
    PERMISSION_DENIED,
    FileEntry,
    FileError,
    FileType,
    format_ls_mode,
)
from rke2_acceptance.lab.tools.call import Invocation, UsageError, gnu_quote

_FILE_TYPES_BY_LETTER = {"f": FileType.FILE, "d": FileType.DIRECTORY, "l": FileType.LINK}


async def stat(call: Invocation) -> None:
    """Emulate `stat [-L] -c FORMAT PATHS…`."""
    options = call.parse_options("-L|--dereference", "-c|--format")
    if "-c" not in options:
        raise UsageError("stat: the lab prints with -c only")
    for path in options.positional:
        with call.report_file_errors(f"cannot statx '{path}'"):
            entry = call.files.get_entry(
                call.make_absolute(path), call.user, follow="-L" in options
            )
            call.print_lines(_format_stat(call, options.values["-c"], path, entry))


def _format_stat(call: Invocation, template: str, path: str, entry: FileEntry) -> str:
    """Fill in a `stat -c` format string with the file's attributes."""
    kind = str(entry.kind)
    if entry.kind is FileType.FILE and not entry.length:
        kind = "regular empty file"
    values = {
        "a": f"{entry.mode:o}",
        "U": entry.owner,
        "G": entry.group,
        "F": call.translate(kind),
        "n": path,
        "s": str(entry.length),
        "A": format_ls_mode(entry),
        "N": f"'{path}'",
        "Y": str(int(entry.modified or call.world.seed.created_at.timestamp())),
        # A file system that does not record the creation time reports 0.
        "W": str(int(entry.created or 0)),
        "u": "0" if entry.owner == "root" else "1000",
        "g": "0" if entry.group == "root" else "1000",
    }
    for unknown in set(re.findall("%(.?)", template)) - values.keys():
        call.record_unsupported(f"stat %{unknown}")
    return re.sub("%(.?)", lambda match: values.get(match[1], "?"), template)


async def ls(call: Invocation) -> None:
    """Emulate `ls [-l] [-a] [-d] [-1] PATHS…`."""
    options = call.parse_options("-l -a|-A -d -1 -h -n -q", rc=2)

    def show(name: str, entry: FileEntry) -> None:
        when = f"{call.world.seed.created_at:%b %e %H:%M}"
        if "-l" in options:
            name += f" -> {entry.target}" if entry.kind is FileType.LINK else ""
            call.write(
                f"{format_ls_mode(entry)} 1 {entry.owner} {entry.group} {entry.length} {when} "
            )
        call.print_lines(name)

    for path in options.positional or ["."]:
        with call.report_file_errors(f"cannot access '{path}'", 2):
            real, entry = call.files.resolve(call.make_absolute(path), call.user)
            if entry.kind is not FileType.DIRECTORY or "-d" in options:
                show(path, entry)
            elif not entry.allows(call.user, 4):
                call.fail(f"ls: cannot open directory '{path}': {PERMISSION_DENIED}", 2)
            else:
                call.write(f"{path}:\n" if options.positional[1:] else "")
                call.write("total 0\n" if "-l" in options else "")
                for name in call.files.list_directory(real):
                    if "-a" in options or not name.startswith("."):
                        show(name, call.files.get_entry(posixpath.join(real, name), follow=False))


async def find(call: Invocation) -> None:
    """Emulate `find` with `-maxdepth`, `-mindepth`, `-type` and one or several `-name` tests."""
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
        with call.report_file_errors(gnu_quote(path)):
            real, entry = call.files.resolve(call.make_absolute(path), call.user, follow=False)
            name_matches = any(fnmatchcase(posixpath.basename(real), glob) for glob in globs)
            type_matches = "-type" not in tests or entry.kind is _FILE_TYPES_BY_LETTER.get(
                tests["-type"]
            )
            if name_matches and type_matches and depth >= int(tests.get("-mindepth", 0)):
                call.print_lines(path)
            if entry.kind is FileType.DIRECTORY and depth < int(tests.get("-maxdepth", 99)):
                if not entry.allows(call.user, 5):
                    raise FileError(path, PERMISSION_DENIED)
                for name in call.files.list_directory(real):
                    visit(posixpath.join(path, name), depth + 1)

    for path in paths or ["."]:
        visit(path, 0)


async def readlink(call: Invocation) -> None:
    """Emulate `readlink [-f] PATHS…`."""
    options = call.parse_options("-f|-e")
    for path in options.positional:
        entry = call.shell.find_entry(path, follow="-f" in options)
        if entry and "-f" in options:
            call.print_lines(call.files.resolve(call.make_absolute(path), call.user)[0])
        elif entry and entry.kind is FileType.LINK:
            call.print_lines(entry.target)
        else:
            call.rc = 1


async def test(call: Invocation) -> int:
    """Emulate `test EXPRESSION` and `[ EXPRESSION ]` with one operator, and `!`."""
    words = list(call.arguments)
    if call.name == "[" and (not words or words.pop() != "]"):
        raise UsageError("[: missing `]'", 2)
    return 0 if _evaluate_test_expression(call, words) else 1


def _evaluate_test_expression(call: Invocation, arguments: list[str]) -> bool:
    """Return whether the arguments of the shell's `test` command evaluate to true."""
    match arguments:
        case ["!", *rest]:
            return not _evaluate_test_expression(call, rest)
        case [] | [_]:
            return any(arguments)
        case ["-z" | "-n" as sign, text]:
            return bool(text) == (sign == "-n")
        case [sign, path]:
            entry = call.shell.find_entry(path, follow=sign not in ("-L", "-h"))
            return entry is not None and _evaluate_file_test(call, entry, sign)
        case [left, "=" | "==" | "!=" as sign, right]:
            return (left == right) != (sign == "!=")
        case [left, "-eq" | "-ne" | "-gt" | "-ge" | "-lt" | "-le" as sign, right]:
            try:
                return bool(getattr(operator, sign[1:])(int(left), int(right)))
            except ValueError:
                raise UsageError("test: integer expression expected", 2) from None
    raise UsageError(f"{call.name}: too many arguments", 2)


def _evaluate_file_test(call: Invocation, entry: FileEntry, flag: str) -> bool:
    """Return whether the file passes a `test` operator such as `-f` or `-r`."""
    if kind := {
        "-f": FileType.FILE,
        "-d": FileType.DIRECTORY,
        "-L": FileType.LINK,
        "-h": FileType.LINK,
    }.get(flag):
        return entry.kind is kind
    if need := {"-r": 4, "-w": 2, "-x": 1}.get(flag):
        return entry.allows(call.user, need)
    if flag in ("-p", "-S"):  # The lab has neither pipes nor sockets among its files.
        return False
    if flag not in ("-e", "-s"):
        raise UsageError(f"{call.name}: {flag}: unary operator expected", 2)
    return flag == "-e" or entry.length > 0
