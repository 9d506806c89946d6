"""Tells whether the benchmark's processes are computing, or are all waiting for the network."""

import os
from collections import defaultdict
from contextlib import suppress
from pathlib import Path

_PROC = Path("/proc")


def is_any_process_busy(root: int) -> bool:
    """Return whether a thread of that process or of a descendant wants a CPU or waits for a disk.

    The calling process does not count. Without Linux's `/proc`, the result is always False.
    """
    children = defaultdict(list)
    for process in _PROC.glob("[0-9]*"):
        with suppress(OSError, IndexError):
            children[int(_read_status(process)[1])].append(int(process.name))
    family = [root]
    for pid in family:
        family += [child for child in children[pid] if child != os.getpid()]
        with suppress(OSError):
            for thread in (_PROC / str(pid) / "task").iterdir():
                with suppress(OSError, IndexError):
                    if _read_status(thread)[0] in "RD":
                        return True
    return False


def _read_status(directory: Path) -> list[str]:
    """Return the fields of a `stat` file after the name: the state, the parent's ID and so on."""
    return (directory / "stat").read_text("utf-8", "replace").rpartition(")")[2].split()
