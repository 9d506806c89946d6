"""echo, printf, grep, sed and the small filters, as far as one-liners use them."""

import posixpath
import re
from dataclasses import replace
from itertools import groupby

from rke2_acceptance.lab.model.filesystem import FileType
from rke2_acceptance.lab.tools.call import Invocation, ParsedOptions, UsageError
from rke2_acceptance.lab.tools.files import read_inputs

_ESCAPES = {"n": "\n", "t": "\t", "\\": "\\", "r": "\r", "0": "\0", "e": "\x1b"}
_POSIX_CHARACTER_CLASSES = {
    "[:space:]": r"\s",
    "[:digit:]": "0-9",
    "[:alpha:]": "a-zA-Z",
    "[:alnum:]": "a-zA-Z0-9",
    "[:blank:]": r" \t",
    "[:upper:]": "A-Z",
    "[:lower:]": "a-z",
    "[:xdigit:]": "0-9a-fA-F",
}
_SED_DELIMITED_PART = r"(?:\\.|(?!(?P=by)).)*"
_SED_COMMAND_PATTERN = re.compile(
    r"\s*(?:/(?P<where>(?:[^/\\]|\\.)*)/|(?P<first>\d+)(?:,(?P<last>\d+))?)?\s*(?P<but>!?)"
    r"(?P<command>[dp]|s(?P<by>[^\s\w\\])"
    rf"(?P<old>{_SED_DELIMITED_PART})(?P=by)(?P<new>{_SED_DELIMITED_PART})(?P=by)"
    r"(?P<flags>[\dgp]*))\s*(?:;|$)"
)


def _expand_escapes(text: str) -> str:
    """Replace known backslash escapes with the characters that they represent."""
    return re.sub(r"\\(.)", lambda match: _ESCAPES.get(match[1], match[0]), text)


def _decode_lines(data: bytes) -> list[str]:
    """Decode bytes into lines, preserving any bytes that are not valid UTF-8."""
    return data.decode(errors="surrogateescape").splitlines()


def _split_records(data: bytes) -> list[str]:
    """Decode bytes into lines with their ends."""
    return re.findall("[^\n]*\n|[^\n]+", data.decode(errors="surrogateescape"))


async def _read_input_lines(call: Invocation, options: ParsedOptions) -> list[str]:
    """Return the lines of all the command's input files, or of stdin."""
    return [
        line
        for _, data in await read_inputs(call, options.positional)
        for line in _decode_lines(data)
    ]


def _translate_posix_regex(pattern: str, options: ParsedOptions) -> str:
    """Convert a POSIX regular expression to the syntax of Python's `re`."""
    for name, characters in _POSIX_CHARACTER_CLASSES.items():
        pattern = pattern.replace(name, characters)
    if "-E" in options:
        return pattern
    # In basic expressions the bare characters are literal and the escaped ones special.
    return re.sub(r"\\([(){}|+?])|[(){}|+?]", lambda match: match[1] or "\\" + match[0], pattern)


def _pop_expressions(call: Invocation, options: ParsedOptions) -> list[str]:
    """Return the `-e` expressions, or else remove and return the first positional argument."""
    if "-e" not in options and not options.positional:
        raise UsageError(f"Usage: {call.name} [OPTION]... PATTERNS [FILE]...", 2)
    return options.get_all("-e") or [options.positional.pop(0)]


async def echo(call: Invocation) -> None:
    """Emulate `echo [-n] [-e] WORDS…`."""
    arguments, flags = list(call.arguments), ""
    while arguments and re.fullmatch("-[neE]+", arguments[0]):
        flags += arguments.pop(0)
    text = " ".join(arguments) + ("" if "n" in flags else "\n")
    call.write(_expand_escapes(text) if "e" in flags else text)


async def printf(call: Invocation) -> None:
    """Emulate `printf FORMAT WORDS…` with %s, %d and escapes."""
    form, *arguments = call.arguments or ("%",)

    def filled(match: re.Match[str]) -> str:
        if (absent := {"s": "", "d": "0", "%": "%"}.get(match[1])) is None:
            raise UsageError(f"printf: {match[0]}: invalid directive")
        return arguments.pop(0) if arguments and match[1] != "%" else absent

    while True:
        before = len(arguments)
        call.write(re.sub("%(.?)", filled, _expand_escapes(form)))
        if len(arguments) in (0, before):
            return


async def grep(call: Invocation) -> int:
    """Emulate `grep [OPTIONS] PATTERN FILES…`, which exits with status 1 without a match."""
    options = call.parse_options(
        "-E -F -i -v -q -c -o -w -x -n -s -h -H -r -a --color=never", "-e -m", rc=2
    )
    expressions = _pop_expressions(call, options)
    pattern = "|".join(
        re.escape(expression) if "-F" in options else _translate_posix_regex(expression, options)
        for expression in expressions
    )
    if "-x" in options:
        pattern = f"^(?:{pattern})$"
    if "-w" in options:
        pattern = rf"(?<!\w)(?:{pattern})(?!\w)"
    matcher = re.compile(pattern, re.IGNORECASE if "-i" in options else 0)
    matched = False
    paths = options.positional
    if "-r" in options:
        paths = [
            file_path
            for path in paths or ["."]
            for file_path in _list_files_recursively(call, path)
        ] or ["/dev/null"]
    reader = Invocation(call.shell, call.argv, replace(call.streams, err=bytearray()))
    reader = reader if "-s" in options else call
    shows_paths = paths[1:] or paths != options.positional or "-H" in options
    for path, data in await read_inputs(reader, paths, 2):
        prefix = f"{path}:" if shows_paths and "-h" not in options else ""
        lines = enumerate((line.removesuffix("\n") for line in _split_records(data)), 1)
        hits = [
            (number, line)
            for number, line in lines
            if bool(matcher.search(line)) != ("-v" in options)
        ]
        hits = hits[: int(options.get("-m") or len(hits))]
        matched = matched or bool(hits)
        if "-c" in options:
            call.print_lines(f"{prefix}{len(hits)}")
        elif "-q" not in options:
            for number, line in hits:
                parts = (
                    [match[0] for match in matcher.finditer(line)] if "-o" in options else [line]
                )
                start = prefix + (f"{number}:" if "-n" in options else "")
                call.write("".join(f"{start}{part}\n" for part in parts))
    return 0 if matched and "-q" in options else reader.rc or int(not matched)


def _list_files_recursively(call: Invocation, path: str) -> list[str]:
    """Return the files below a directory, skipping links.

    An unreadable directory is returned as its own path.
    """
    entry = call.shell.find_entry(path)
    if not entry or entry.kind is not FileType.DIRECTORY or not entry.allows(call.user, 5):
        return [path]
    real = call.files.resolve(call.make_absolute(path), call.user)[0]
    inside = [posixpath.join(path, name) for name in call.files.list_directory(real)]
    non_links = [
        child_path
        for child_path in inside
        if (child := call.shell.find_entry(child_path, follow=False)) and not child.target
    ]
    return [
        file_path
        for child_path in non_links
        for file_path in _list_files_recursively(call, child_path)
    ]


async def sed(call: Invocation) -> None:
    """Emulate `sed [-n] [-E] SCRIPT FILES…` with the commands d, p and s.

    An address is a line, a range or a /pattern/, and `!` negates it.
    """
    options = call.parse_options("-n -E|-r", "-e")
    script = ";".join(_pop_expressions(call, options))
    if unknown := _SED_COMMAND_PATTERN.sub("", script):
        raise UsageError(f"sed: -e expression #1: unknown command: `{unknown}'")
    edits = list(_SED_COMMAND_PATTERN.finditer(script))
    for _, data in await read_inputs(call, options.positional, 2):
        for number, line in enumerate(_split_records(data), 1):
            _apply_sed_commands(call, options, edits, number, line)


def _apply_sed_commands(
    call: Invocation,
    options: ParsedOptions,
    edits: list[re.Match[str]],
    line_number: int,
    line: str,
) -> None:
    """Apply the parsed sed commands to one input line."""
    line, end, _ = line.partition("\n")
    for edit in edits:
        command = edit["command"]
        chosen = bool(re.search(_translate_posix_regex(edit["where"] or "", options), line))
        if edit["first"]:
            chosen = int(edit["first"]) <= line_number <= int(edit["last"] or edit["first"])
        if chosen == bool(edit["but"]):
            continue
        if command == "d":
            return
        if command == "p":
            call.write(line + end)
        elif (changed := _substitute(edit, options, line)) is not None:
            line = changed
            if "p" in edit["flags"]:
                call.write(line + end)
    if "-n" not in options:
        call.write(line + end)


def _substitute(edit: re.Match[str], options: ParsedOptions, line: str) -> str | None:
    """Return the line after sed's `s` command, or None if the pattern does not match."""
    # A number among the flags is that match; with `g`, from that match on.
    first = int(edit["flags"].strip("gp") or 1)
    matches = list(re.finditer(_translate_posix_regex(edit["old"], options), line))[first - 1 :]
    new = re.sub(r"(?<!\\)&", r"\\g<0>", edit["new"])
    for match in reversed(matches if "g" in edit["flags"] else matches[:1]):
        line = line[: match.start()] + match.expand(new) + line[match.end() :]
    return line if matches else None


async def cut(call: Invocation) -> None:
    """Emulate `cut -d C -f LIST`."""
    options = call.parse_options(value_flags="-d -f")
    fields, delimiter = options.get("-f") or "", options.get("-d") or "\t"
    if not re.fullmatch(r"[\d,]+", fields):
        raise UsageError("cut: you must specify a list of bytes, characters, or fields")
    for line in await _read_input_lines(call, options):
        parts = line.split(delimiter)
        chosen = [part for number, part in enumerate(parts, 1) if str(number) in fields.split(",")]
        call.print_lines(delimiter.join(chosen) if len(parts) > 1 else line)


async def sort(call: Invocation) -> None:
    """Emulate `sort [-u] [-r] [-n]`."""
    options = call.parse_options("-u -r -n", rc=2)
    lines = await _read_input_lines(call, options)
    lines = sorted(set(lines) if "-u" in options else lines)
    if "-n" in options:
        lines.sort(key=lambda line: int(match[0]) if (match := re.match(r"\s*-?\d+", line)) else 0)
    call.print_lines(*(lines[::-1] if "-r" in options else lines))


async def uniq(call: Invocation) -> None:
    """Emulate `uniq [-c]`."""
    options = call.parse_options("-c")
    for line, same in groupby(await _read_input_lines(call, options)):
        call.print_lines(f"{len(list(same)):7} {line}" if "-c" in options else line)


async def tr(call: Invocation) -> None:
    """Emulate `tr -d SET` and `tr SET SET`, without ranges."""
    options, data = call.parse_options("-d"), await call.streams.stdin.read()
    sets = [_expand_escapes(word).encode() for word in options.positional]
    if len(sets) != (1 if "-d" in options else 2) or re.search(rb"[-\[]", b"".join(sets)):
        raise UsageError("tr: missing operand")
    old, new = sets[0], sets[-1]
    table = bytes.maketrans(old, new.ljust(len(old), new[-1:])[: len(old)])
    call.write(data.translate(table, old if "-d" in options else b""))
