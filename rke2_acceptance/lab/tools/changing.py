"""Programs that change files."""

import posixpath
import re

from rke2_acceptance.lab.model.filesystem import IS_A_FOLDER, NO_SUCH_FILE, FileError, Kind
from rke2_acceptance.lab.tools.call import Call, UsageError, quoted

_LETTERS = "abcdefghijkmnopqrstuvwxyzABCDEFGHJKLMNPQRSTUVWXYZ0123456789"


async def mkdir(call: Call) -> None:
    """`mkdir [-p] [-m MODE] PATHS…`."""
    options = call.options("-p", "-m")

    def make(path: str, mode: str | None = None) -> None:
        if call.shell.exists(path):
            if call.files.entry(path, call.user).kind is Kind.FOLDER and "-p" in options:
                return
            raise FileError(path, "File exists")
        above = posixpath.dirname(path)
        if "-p" in options and not call.shell.exists(above):
            make(above)
        if call.files.entry(above, call.user).kind is not Kind.FOLDER:
            raise FileError(path, "Not a directory")
        call.files.check_folder_of(path, call.user)
        call.files.folder(path, int(mode, 8) if mode else 0o777 & ~call.shell.umask, call.user)

    for path in options.rest:
        with call.trying(f"cannot create directory {quoted(path)}"):
            make(posixpath.normpath(call.path(path)), options.get("-m"))


async def touch(call: Call) -> None:
    """`touch PATHS…`."""
    for path in call.options().rest:
        with call.trying(f"cannot touch '{path}'"):
            call.files.write(call.path(path), b"", call.user, append=True)


async def mktemp(call: Call) -> None:
    """`mktemp`: an empty file of the user's own in /tmp."""
    call.options()
    call.world.serial += 1
    drawn = call.world.seed.bytes("mktemp", str(call.world.serial), size=10)
    name = "".join(_LETTERS[byte % len(_LETTERS)] for byte in drawn)
    path = f"/tmp/tmp.{name}"  # noqa: S108 a path on a host of the lab
    call.files.write(path, b"", call.user, mode=0o600)
    call.say(path)


async def rm(call: Call) -> None:
    """`rm [-r] [-f] PATHS…`."""
    options = call.options("-r|-R -f")
    for path in options.rest:
        try:
            real, entry = call.files.resolve(call.path(path), call.user, follow=False)
            call.files.check_folder_of(real, call.user)
            if entry.kind is Kind.FOLDER and "-r" not in options:
                call.fail(f"rm: cannot remove '{path}': {IS_A_FOLDER}")
            else:
                call.files.remove(real)
        except FileError as error:
            if "-f" not in options or error.reason != NO_SUCH_FILE:
                call.fail(f"rm: cannot remove '{path}': {error.reason}")


async def mv(call: Call) -> int:
    """`mv [-T] [-f] [--backup=numbered] SOURCE TARGET`."""
    options, files = call.options("-T -f --backup=numbered"), call.files
    if len(options.rest) != 2:
        raise UsageError("mv: missing file operand\nTry 'mv --help' for more information.")
    source, target = options.rest
    try:
        real, entry = files.resolve(call.path(source), call.user, follow=False)
    except FileError as error:
        return call.fail(f"mv: cannot stat '{source}': {error.reason}")
    there = posixpath.normpath(call.path(target))
    if "-T" not in options and files.has(there) and files.entry(there).kind is Kind.FOLDER:
        there = posixpath.join(there, posixpath.basename(real))
    with call.trying(f"cannot move '{source}' to '{target}'"):
        files.check_folder_of(real, call.user)
        files.check_folder_of(there, call.user)
        if files.has(there) and "--backup=numbered" in options:
            folder, name = posixpath.split(there)
            beside = "\n".join(files.children(folder))
            taken = re.findall(rf"(?m)^{re.escape(name)}\.~([1-9]\d*)~$", beside)
            files.move(there, f"{there}.~{max(map(int, taken), default=0) + 1}~")
        elif files.has(there) and files.entry(there).kind is Kind.FOLDER:
            if entry.kind is not Kind.FOLDER:
                return call.fail(f"mv: cannot overwrite directory '{target}' with non-directory")
            if files.children(there):
                raise FileError(there, "Directory not empty")
        files.move(real, there)
    return call.rc


async def sync(_call: Call) -> None:
    """`sync [FILES…]`: what the lab writes is written."""


async def chmod(call: Call) -> None:
    """`chmod MODE PATHS…` with an octal mode."""
    mode, *paths = call.options().rest
    for path in paths:
        with call.trying(f"cannot access '{path}'"):
            real, entry = call.files.resolve(call.path(path), call.user)
            if call.user in ("root", entry.owner):
                call.files.change(real, mode=int(mode, 8))
            else:
                call.fail(f"chmod: changing permissions of '{path}': Operation not permitted")
