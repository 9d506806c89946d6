"""dd, tar, df and findmnt, which copy files and report disk space and mounts."""

import io
import re
import tarfile

from rke2_acceptance.lab.model.filesystem import NO_SUCH_FILE, FileError, FileType
from rke2_acceptance.lab.shell.streams import Stdin
from rke2_acceptance.lab.tools.call import Invocation, UsageError

ROOT_FILESYSTEM_BYTES = 103_865_303_040
"""The size of a host's root file system."""
_DD_OPERAND_PATTERN = (
    r"[io]f=.+|(bs|skip|count)=\d+|iflag=skip_bytes|oflag=append|conv=notrunc|status=none"
)


async def dd(call: Invocation) -> None:
    """Emulate `dd status=none` for reading a file from an offset or appending to one."""
    operands = dict(word.partition("=")[::2] for word in call.arguments)
    if "status" not in operands or not all(
        re.fullmatch(_DD_OPERAND_PATTERN, argument) for argument in call.arguments
    ):
        raise UsageError(f"dd: the lab needs status=none, and knows only {_DD_OPERAND_PATTERN}")
    skip = int(operands.get("skip", 0)) * (
        1 if "iflag" in operands else int(operands.get("bs", 512))
    )
    try:
        if target := operands.get("of"):
            append, mode = "oflag" in operands or "conv" in operands, 0o666 & ~call.shell.umask
            call.files.write(call.make_absolute(target), b"", call.user, append=append, mode=mode)
        source = (
            Stdin(call.read_file(operands["if"])[skip:]) if "if" in operands else call.streams.stdin
        )
        if "count" in operands:
            source = Stdin(
                await source.read_up_to(int(operands["count"]) * int(operands.get("bs", 512)))
            )
        async for chunk in source.read_chunks():
            # Write each chunk as it arrives, so a dropped connection leaves a partial file.
            _write_dd_output(call, target, chunk)
    except FileError as error:
        call.fail(f"dd: failed to open '{error.path}': {error.reason}")


def _write_dd_output(call: Invocation, target: str | None, content: bytes) -> None:
    """Append dd's output to the file or stdout; a fault may corrupt one byte of a file."""
    if target is None:
        call.write(content)
        return
    if call.host.name in call.world.faults.corrupt_copy_hosts and content:
        content = bytes([content[0] ^ 1]) + content[1:]
        call.world.faults.corrupt_copy_hosts.discard(call.host.name)
    call.files.write(call.make_absolute(target), content, call.user, append=True)


async def tar(call: Invocation) -> None:
    """Emulate `tar [-h] -c -f ARCHIVE -C DIRECTORY NAME` and `tar -x -z -O -f ARCHIVE NAME`."""
    options = call.parse_options("-c -h -x -z -O", "-f -C", rc=2)
    if options.values.keys() == {"-x", "-z", "-O", "-f"} and len(options.positional) == 1:
        _print_member(call, options.values["-f"], options.positional[0])
        return
    if {"-c", "-f", "-C"} - options.values.keys() or len(options.positional) != 1:
        raise UsageError("tar: the lab knows only `-c -f ARCHIVE -C DIRECTORY NAME`", 2)
    directory = call.make_absolute(options.values["-C"])
    buffer = io.BytesIO()
    with call.report_file_errors(options.positional[0], 2):
        root, _ = call.files.resolve(f"{directory}/{options.positional[0]}", call.user)
        with tarfile.open(fileobj=buffer, mode="w") as archive:
            for path in call.files.walk(root):
                if call.files.get_entry(path).kind is FileType.FILE:
                    content = call.read_file(path)
                    member = tarfile.TarInfo(path.removeprefix(f"{directory}/"))
                    member.size = len(content)
                    archive.addfile(member, io.BytesIO(content))
        target = call.make_absolute(options.values["-f"])
        call.files.write(target, buffer.getvalue(), call.user, mode=0o666 & ~call.shell.umask)


def _print_member(call: Invocation, path: str, name: str) -> None:
    """Write one file of a compressed archive to stdout."""
    try:
        with tarfile.open(fileobj=io.BytesIO(call.read_file(path)), mode="r:gz") as archive:
            member = archive.extractfile(name)
            call.write(member.read() if member else b"")
    except FileError, KeyError, tarfile.TarError:
        call.fail(f"tar: {name}: Not found in archive", 2)


async def df(call: Invocation) -> None:
    """Emulate `df [-B1] [--output=avail[,…]] [-P] PATHS…`."""
    options = call.parse_options("-P -k", "--output -B|--block-size")
    unit, free = 1 if options.get("-B") == "1" else 1024, call.host.free_disk_bytes
    cells = {
        "source": ("Filesystem", "/dev/sda1"),
        "size": ("1B-blocks" if unit == 1 else "1K-blocks", str(ROOT_FILESYSTEM_BYTES // unit)),
        "used": ("Used", str((ROOT_FILESYSTEM_BYTES - free) // unit)),
        "avail": ("Avail", str(free // unit)),
        "pcent": ("Use%", f"{100 - 100 * free // ROOT_FILESYSTEM_BYTES}%"),
        "itotal": ("Inodes", "12902400"),
        "iavail": ("IFree", "12655109"),
        "target": ("Mounted on", "/"),
    }
    columns = (options.get("--output") or ",".join(cells)).split(",")
    if unknown := [name for name in columns if name not in cells]:
        raise UsageError(f"df: option --output: field '{unknown[0]}' unknown")
    widths = {key: max(map(len, cells[key])) for key in columns}
    header = " ".join(cells[key][0].rjust(widths[key]) for key in columns)
    targets = [line.split()[1] for line in call.files.read("/proc/mounts").decode().splitlines()]
    rows = []
    for path in options.positional or ["/"]:
        if call.shell.exists(path) or path in targets:
            mount_points = [
                target
                for target in targets
                if f"{call.make_absolute(path)}/".startswith(target.rstrip("/") + "/")
            ]
            cells["target"] = "Mounted on", max(mount_points, key=len, default="/")
            rows.append(" ".join(cells[key][1].rjust(widths[key]) for key in columns))
        else:
            call.fail(f"df: {path}: {NO_SUCH_FILE}")
    if rows:
        call.print_lines(header, *rows)


async def findmnt(call: Invocation) -> int:
    """Emulate `findmnt [-n] [-o COLUMNS] [-t TYPES] [-T PATH|MOUNTPOINT]` from `/proc/mounts`."""
    options = call.parse_options("-n|--noheadings -r -l", "-o|--output -T|--target -t|--types")
    columns = (options.get("-o") or "TARGET").upper().split(",")
    column_indexes = {"SOURCE": 0, "TARGET": 1, "FSTYPE": 2, "OPTIONS": 3}
    if unknown := [name for name in columns if name not in column_indexes]:
        raise UsageError(f"findmnt: unknown column: {unknown[0]}")
    rows = [line.split() for line in call.files.read("/proc/mounts").decode().splitlines()]
    rows = [row for row in rows if row[2] in (options.get("-t") or row[2]).split(",")]
    rows = [row for row in rows if options.positional in ([], [row[1]])]
    if path := options.get("-T"):
        rows = [
            row
            for row in rows
            if f"{call.make_absolute(path)}/".startswith(row[1].rstrip("/") + "/")
        ][-1:]
    if "-n" not in options and rows:
        call.print_lines(" ".join(columns))
    call.print_lines(*(" ".join(row[column_indexes[name]] for name in columns) for row in rows))
    return 0 if rows else 1
