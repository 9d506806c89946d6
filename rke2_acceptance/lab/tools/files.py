"""Programs that read files as bytes."""

import hashlib
import re
from gzip import decompress
from itertools import pairwise

from rke2_acceptance.lab.tools.call import Invocation, UsageError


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
    """Emulate `gzip -cdf FILE`, which passes uncompressed data through."""
    for _, data in await read_inputs(call, call.parse_options("-c -d -f").positional):
        call.write(decompress(data) if data.startswith(b"\x1f\x8b") else data)
