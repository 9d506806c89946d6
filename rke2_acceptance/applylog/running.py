"""Finds the drills that other live processes are running right now.

The log alone cannot tell a running drill from a killed one, because both have a beginning and no
end. The difference is whether the run still holds its lock file (see `alive`).
"""

import mmap
import os
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from rke2_acceptance.applylog.alive import live_runs
from rke2_acceptance.applylog.canonical import canonical
from rke2_acceptance.applylog.counting.unfinished import unfinished
from rke2_acceptance.applylog.errors import LedgerError, RecordError
from rke2_acceptance.applylog.folder import Folder
from rke2_acceptance.applylog.reading import LOG
from rke2_acceptance.applylog.record import Kind, Line
from rke2_acceptance.applylog.visible import one_line


@dataclass(frozen=True, slots=True)
class RunningDrill:
    """A drill that another process is running.

    Attributes:
        gate: The drill's gate id.
        nodes: The nodes that it disrupts. Empty if it disrupts none or has not chosen one yet.
        operator: Who started the run.
        run: The id of the run.
    """

    gate: str
    nodes: tuple[str, ...]
    operator: str
    run: str

    def __str__(self) -> str:
        where = f" on {', '.join(self.nodes)}" if self.nodes else ""
        return one_line(f"drill {self.gate} is running{where} (run {self.run} of {self.operator})")


def running_drills(folder: Path, own_run: str | None = None) -> list[RunningDrill]:
    """Return the drills that live runs other than `own_run` are running.

    This reads nothing of the log unless another run is alive, and then only back to that run's
    first line. It therefore does not depend on how much of the log the caller has read.
    """
    drills = []
    for run in live_runs(folder):
        lines = _read_lines_of(folder, run) if run != own_run else []
        decided = {line.fields.get("gate") for line in lines if line.kind is Kind.GATE}
        drills += [
            RunningDrill(drill.gate, drill.nodes, drill.operator, run)
            for drill in unfinished(lines)
            if drill.locked and not drill.recovered and drill.gate not in decided
        ]
    return drills


def _read_lines_of(folder: Path, run: str) -> list[Line]:
    """Return one run's lines, oldest first. A damaged log is reported by its regular reader."""
    lines = []
    # An empty file cannot be mapped, which is a ValueError.
    with (
        suppress(OSError, ValueError, LedgerError),
        Folder(folder).file(LOG, os.O_RDONLY) as handle,
        mmap.mmap(handle, 0, access=mmap.ACCESS_READ) as log,
    ):
        for line in _search_backwards(log, canonical({"run": run})[1:-1]):
            if line.run == run:
                lines.append(line)
                if line.kind is Kind.RUN_START:
                    break
    return lines[::-1]


def _search_backwards(log: mmap.mmap, text: bytes) -> Iterator[Line]:
    """Yield the complete lines that contain the text, newest first."""
    end = log.rfind(b"\n") + 1
    while (position := log.rfind(text, 0, end)) >= 0:
        end = log.rfind(b"\n", 0, position) + 1
        with suppress(RecordError):
            yield Line.decode(log[end : log.find(b"\n", position)])
