"""Programs that change files."""

import posixpath
import re

from rke2_acceptance.lab.model.filesystem import IS_A_DIRECTORY, NO_SUCH_FILE, FileError, FileType
from rke2_acceptance.lab.tools.call import Invocation, UsageError, gnu_quote

_TEMP_NAME_ALPHABET = "abcdefghijkmnopqrstuvwxyzABCDEFGHJKLMNPQRSTUVWXYZ0123456789"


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
