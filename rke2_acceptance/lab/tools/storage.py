"""dd, df and findmnt: copying pieces of files, and what room there is."""

import re

from rke2_acceptance.lab.model.filesystem import NO_SUCH_FILE, FileError
from rke2_acceptance.lab.shell.streams import Stdin
from rke2_acceptance.lab.tools.call import Call, UsageError

TOTAL = 103_865_303_040
"""Bytes of a host's root file system."""
_OPERAND = r"[io]f=.+|(bs|skip|count)=\d+|iflag=skip_bytes|oflag=append|conv=notrunc|status=none"


async def dd(call: Call) -> None:
    """`dd status=none` as it reads a file from some byte on, or appends to one."""
    words = dict(word.partition("=")[::2] for word in call.arguments)
    if "status" not in words or not all(re.fullmatch(_OPERAND, each) for each in call.arguments):
        raise UsageError(f"dd: the lab needs status=none, and knows only {_OPERAND}")
    skip = int(words.get("skip", 0)) * (1 if "iflag" in words else int(words.get("bs", 512)))
    try:
        if target := words.get("of"):
            kept, mode = "oflag" in words or "conv" in words, 0o666 & ~call.shell.umask
            call.files.write(call.path(target), b"", call.user, append=kept, mode=mode)
        source = Stdin(call.read(words["if"])[skip:]) if "if" in words else call.streams.stdin
        if "count" in words:
            source = Stdin(await source.take(int(words["count"]) * int(words.get("bs", 512))))
        async for chunk in source.chunks():
            # What has arrived is in the file, also when the link breaks before the rest comes.
            _deliver(call, target, chunk)
    except FileError as error:
        call.fail(f"dd: failed to open '{error.path}': {error.reason}")


def _deliver(call: Call, target: str | None, content: bytes) -> None:
    if target is None:
        call.write(content)
        return
    if call.host.name in call.world.trouble.damaged_copies and content:
        content = bytes([content[0] ^ 1]) + content[1:]
        call.world.trouble.damaged_copies.discard(call.host.name)
    call.files.write(call.path(target), content, call.user, append=True)


async def df(call: Call) -> None:
    """`df [-B1] [--output=avail[,…]] [-P] PATHS…`."""
    options = call.options("-P -k", "--output -B|--block-size")
    unit, free = 1 if options.get("-B") == "1" else 1024, call.host.free
    cells = {
        "source": ("Filesystem", "/dev/sda1"),
        "size": ("1B-blocks" if unit == 1 else "1K-blocks", str(TOTAL // unit)),
        "used": ("Used", str((TOTAL - free) // unit)),
        "avail": ("Avail", str(free // unit)),
        "pcent": ("Use%", f"{100 - 100 * free // TOTAL}%"),
        "itotal": ("Inodes", "12902400"),
        "iavail": ("IFree", "12655109"),
        "target": ("Mounted on", "/"),
    }
    wanted = (options.get("--output") or ",".join(cells)).split(",")
    if unknown := [name for name in wanted if name not in cells]:
        raise UsageError(f"df: option --output: field '{unknown[0]}' unknown")
    widths = {key: max(map(len, cells[key])) for key in wanted}
    header = " ".join(cells[key][0].rjust(widths[key]) for key in wanted)
    targets = [line.split()[1] for line in call.files.read("/proc/mounts").decode().splitlines()]
    rows = []
    for path in options.rest or ["/"]:
        if call.shell.exists(path) or path in targets:
            above = [t for t in targets if f"{call.path(path)}/".startswith(t.rstrip("/") + "/")]
            cells["target"] = "Mounted on", max(above, key=len, default="/")
            rows.append(" ".join(cells[key][1].rjust(widths[key]) for key in wanted))
        else:
            call.fail(f"df: {path}: {NO_SUCH_FILE}")
    if rows:
        call.say(header, *rows)


async def findmnt(call: Call) -> int:
    """`findmnt [-n] [-o COLUMNS] [-t TYPES] [-T PATH|MOUNTPOINT]`: what `/proc/mounts` says."""
    options = call.options("-n|--noheadings -r -l", "-o|--output -T|--target -t|--types")
    columns = (options.get("-o") or "TARGET").upper().split(",")
    known = {"SOURCE": 0, "TARGET": 1, "FSTYPE": 2, "OPTIONS": 3}
    if unknown := [name for name in columns if name not in known]:
        raise UsageError(f"findmnt: unknown column: {unknown[0]}")
    rows = [line.split() for line in call.files.read("/proc/mounts").decode().splitlines()]
    rows = [row for row in rows if row[2] in (options.get("-t") or row[2]).split(",")]
    rows = [row for row in rows if options.rest in ([], [row[1]])]
    if path := options.get("-T"):
        rows = [r for r in rows if f"{call.path(path)}/".startswith(r[1].rstrip("/") + "/")][-1:]
    if "-n" not in options and rows:
        call.say(" ".join(columns))
    call.say(*(" ".join(row[known[name]] for name in columns) for row in rows))
    return 0 if rows else 1
