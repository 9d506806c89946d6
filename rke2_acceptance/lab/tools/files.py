"""Programs that read, list and change files."""

import hashlib
import io
import operator
import posixpath
import re
import zipfile
import zlib
from fnmatch import fnmatchcase
from gzip import decompress
from itertools import pairwise, takewhile

from rke2_acceptance.lab.components.rolls.installer import activate_moved_binary
from rke2_acceptance.lab.model.filesystem import (
    IS_A_DIRECTORY,
    NO_SUCH_FILE,
    PERMISSION_DENIED,
    FileEntry,
    FileError,
    FileType,
    format_ls_mode,
)
from rke2_acceptance.lab.tools.call import Invocation, UsageError, gnu_quote

_FILE_TYPES_BY_LETTER = {"f": FileType.FILE, "d": FileType.DIRECTORY, "l": FileType.LINK}

_TEMP_NAME_ALPHABET = "abcdefghijkmnopqrstuvwxyzABCDEFGHJKLMNPQRSTUVWXYZ0123456789"


async def read_inputs(call: Invocation, paths: list[str], rc: int = 1) -> list[tuple[str, bytes]]:
    """Return each path with its content, or stdin if there are no paths.

    An unreadable file prints an error and sets the exit status to `rc`.
    """
    inputs = []
    for path in paths or ["-"]:
        with call.report_file_errors(f"can't read {path}" if call.name == "sed" else path, rc):
            content = await call.streams.stdin.read() if path == "-" else call.read_file(path)
            inputs.append((path, content))
    return inputs


async def _read_concatenated(call: Invocation, paths: list[str]) -> bytes:
    """Read the input files and return their concatenated contents."""
    return b"".join(content for _, content in await read_inputs(call, paths))


async def cat(call: Invocation) -> None:
    """Emulate `cat FILES…`."""
    call.write(await _read_concatenated(call, call.parse_options().positional))


async def head(call: Invocation) -> None:
    """Emulate `head [-n N|-c N] FILES…`, and `tail`."""
    # `-32` alone is a number of lines; behind `-c` or `-n` it is that option's value.
    call.arguments = tuple(
        word if before in {"-c", "-n"} else re.sub(r"^-(\d+)$", r"-n\1", word)
        for before, word in pairwise(["", *call.arguments])
    )
    options = call.parse_options("-q", "-n -c")
    count_argument = options.get("-c", "-n") or "10"
    count = int(count_argument)
    if call.name == "head" and "-c" in options and not options.positional:
        # Read no more than that, so that the next reader of stdin gets the rest.
        call.write(await call.streams.stdin.read_up_to(count))
        return
    part = slice(count)
    if call.name == "tail" and count:
        part = slice(count - 1 if count_argument.startswith("+") else -count, None)
    for _, data in await read_inputs(call, options.positional):
        call.write(data[part] if "-c" in options else b"".join(data.splitlines(True)[part]))


async def wc(call: Invocation) -> None:
    """Emulate `wc [-l|-c|-w] FILES…`."""
    options = call.parse_options("-l -c -w")
    for path, data in await read_inputs(call, options.positional):
        counts = {"-l": data.count(b"\n"), "-w": len(data.split()), "-c": len(data)}
        columns = [str(counts[flag]) for flag in counts if flag in options or not options.values]
        call.print_lines(" ".join(columns if path == "-" else [*columns, path]))


async def sha256sum(call: Invocation) -> None:
    """Emulate `sha256sum FILES…`, and `md5sum`."""
    for path, data in await read_inputs(call, call.parse_options().positional):
        call.print_lines(f"{hashlib.new(call.name.removesuffix('sum'), data).hexdigest()}  {path}")


tail, md5sum = head, sha256sum


async def od(call: Invocation) -> None:
    """Emulate `od -An -tx1 [-v] [-wWIDTH] [FILE]`."""
    options = call.parse_options("-v", "-A -t -w")
    if (options.get("-A"), options.get("-t")) != ("n", "x1"):
        raise UsageError("od: the lab prints with -An -tx1 only")
    data, width = await _read_concatenated(call, options.positional), int(options.get("-w") or 16)
    call.print_lines(
        *(" " + data[offset : offset + width].hex(" ") for offset in range(0, len(data), width))
    )


async def xxd(call: Invocation) -> None:
    """Emulate `xxd -p [-c COLUMNS] [FILE]`."""
    options = call.parse_options("-p", "-c")
    if "-p" not in options:
        raise UsageError("xxd: the lab prints with -p only")
    if data := await _read_concatenated(call, options.positional):
        call.print_lines(data.hex("\n", -int(options.get("-c") or 30)))


async def gzip(call: Invocation) -> None:
    """Emulate `gzip -cdf FILE`, which also unpacks a ZIP archive, and passes other data through."""
    for path, data in await read_inputs(call, call.parse_options("-c -d -f").positional):
        if not data.startswith(b"PK"):
            call.write(decompress(data) if data.startswith(b"\x1f\x8b") else data)
            continue
        try:
            with zipfile.ZipFile(io.BytesIO(data)) as archive:
                call.write(archive.read(archive.infolist()[0]))
        except zipfile.BadZipFile, zlib.error, IndexError:
            raise UsageError(f"gzip: {path}: invalid compressed data--crc error", 1) from None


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


async def mkdir(call: Invocation) -> None:
    """Emulate `mkdir [-p] [-m MODE] PATHS…`."""
    options = call.parse_options("-p", "-m")

    def make(path: str, mode: str | None = None) -> None:
        if call.shell.exists(path):
            if call.files.get_entry(path, call.user).kind is FileType.DIRECTORY and "-p" in options:
                return
            raise FileError(path, "File exists")
        parent = posixpath.dirname(path)
        if "-p" in options and not call.shell.exists(parent):
            make(parent)
        if call.files.get_entry(parent, call.user).kind is not FileType.DIRECTORY:
            raise FileError(path, "Not a directory")
        call.files.require_writable_parent(path, call.user)
        call.files.add_directory(
            path, int(mode, 8) if mode else 0o777 & ~call.shell.umask, call.user
        )

    for path in options.positional:
        with call.report_file_errors(f"cannot create directory {gnu_quote(path)}"):
            make(posixpath.normpath(call.make_absolute(path)), options.get("-m"))


async def touch(call: Invocation) -> None:
    """Emulate `touch PATHS…`."""
    for path in call.parse_options().positional:
        with call.report_file_errors(f"cannot touch '{path}'"):
            call.files.write(call.make_absolute(path), b"", call.user, append=True)


async def mktemp(call: Invocation) -> None:
    """Emulate `mktemp`, which creates an empty private file in /tmp."""
    call.parse_options()
    call.world.serial += 1
    random_bytes = call.world.seed.derive_bytes("mktemp", str(call.world.serial), size=10)
    name = "".join(_TEMP_NAME_ALPHABET[byte % len(_TEMP_NAME_ALPHABET)] for byte in random_bytes)
    path = f"/tmp/tmp.{name}"  # noqa: S108 a path on a host of the lab
    call.files.write(path, b"", call.user, mode=0o600)
    call.print_lines(path)


async def rm(call: Invocation) -> None:
    """Emulate `rm [-r] [-f] PATHS…`."""
    options = call.parse_options("-r|-R -f")
    for path in options.positional:
        try:
            real, entry = call.files.resolve(call.make_absolute(path), call.user, follow=False)
            call.files.require_writable_parent(real, call.user)
            if entry.kind is FileType.DIRECTORY and "-r" not in options:
                call.fail(f"rm: cannot remove '{path}': {IS_A_DIRECTORY}")
            else:
                call.files.remove(real)
        except FileError as error:
            if "-f" not in options or error.reason != NO_SUCH_FILE:
                call.fail(f"rm: cannot remove '{path}': {error.reason}")


async def mv(call: Invocation) -> int:
    """Emulate `mv [-T] [-f] [--backup=numbered] SOURCE TARGET`."""
    options, files = call.parse_options("-T -f --backup=numbered"), call.files
    if len(options.positional) != 2:
        raise UsageError("mv: missing file operand\nTry 'mv --help' for more information.")
    source, target = options.positional
    try:
        real, entry = files.resolve(call.make_absolute(source), call.user, follow=False)
    except FileError as error:
        return call.fail(f"mv: cannot stat '{source}': {error.reason}")
    destination = posixpath.normpath(call.make_absolute(target))
    if (
        "-T" not in options
        and files.exists(destination)
        and files.get_entry(destination).kind is FileType.DIRECTORY
    ):
        destination = posixpath.join(destination, posixpath.basename(real))
    with call.report_file_errors(f"cannot move '{source}' to '{target}'"):
        files.require_writable_parent(real, call.user)
        files.require_writable_parent(destination, call.user)
        if files.exists(destination) and "--backup=numbered" in options:
            directory, name = posixpath.split(destination)
            siblings = "\n".join(files.list_directory(directory))
            backup_numbers = re.findall(rf"(?m)^{re.escape(name)}\.~([1-9]\d*)~$", siblings)
            files.move(
                destination, f"{destination}.~{max(map(int, backup_numbers), default=0) + 1}~"
            )
        elif files.exists(destination) and files.get_entry(destination).kind is FileType.DIRECTORY:
            if entry.kind is not FileType.DIRECTORY:
                return call.fail(f"mv: cannot overwrite directory '{target}' with non-directory")
            if files.list_directory(destination):
                raise FileError(destination, "Directory not empty")
        files.move(real, destination)
        activate_moved_binary(call, destination)
    return call.rc


async def ln(call: Invocation) -> int:
    """Emulate `ln [-T] FILE NEW`. Later writes to one of the names do not change the other."""
    options = call.parse_options("-T")
    if len(options.positional) != 2:
        raise UsageError("ln: missing file operand\nTry 'ln --help' for more information.")
    source, target = options.positional
    try:
        entry = call.files.get_entry(call.make_absolute(source), call.user)
    except FileError as error:
        return call.fail(f"ln: failed to access '{source}': {error.reason}")
    with call.report_file_errors(f"failed to create hard link '{target}'"):
        path, shared = posixpath.normpath(call.make_absolute(target)), call.host.shared_directory
        call.files.require_new_name(path, call.user)
        if shared and posixpath.dirname(path) == shared.path:
            shared.create_exclusively(posixpath.basename(path), entry.read())
        else:
            call.files.put(path, entry)
    return call.rc


async def sync(_call: Invocation) -> None:
    """Emulate `sync [FILES…]`, which has nothing to do in the lab."""


async def chmod(call: Invocation) -> None:
    """Emulate `chmod MODE PATHS…` with an octal mode."""
    mode, *paths = call.parse_options().positional
    for path in paths:
        with call.report_file_errors(f"cannot access '{path}'"):
            real, entry = call.files.resolve(call.make_absolute(path), call.user)
            if call.user in ("root", entry.owner):
                call.files.update_entry(real, mode=int(mode, 8))
            else:
                call.fail(f"chmod: changing permissions of '{path}': Operation not permitted")
