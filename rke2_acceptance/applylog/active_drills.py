"""Finds the drills that other live processes are running right now.

In the log, a running drill looks like a killed one, because both have a start and no end. The
difference is whether the run still holds its lock file (see `liveness`).
"""

import mmap
import os
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from rke2_acceptance.applylog.canonical_json import encode_canonical
from rke2_acceptance.applylog.chain import LOG_FILE
from rke2_acceptance.applylog.errors import LedgerError, RecordError
from rke2_acceptance.applylog.escaping import to_single_line
from rke2_acceptance.applylog.liveness import list_live_runs
from rke2_acceptance.applylog.private_directory import PrivateDirectory
from rke2_acceptance.applylog.record import LineKind, LogLine
from rke2_acceptance.applylog.state.unfinished_drills import find_unfinished_drills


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
        return to_single_line(
            f"drill {self.gate} is running{where} (run {self.run} of {self.operator})"
        )


def find_running_drills(folder: Path, current_run: str | None = None) -> list[RunningDrill]:
    """Return the drills that live runs other than `current_run` are running.

    This reads nothing of the log unless another run is alive, and then only back to that run's
    first line. It therefore does not depend on how much of the log the caller has read.
    """
    drills = []
    for run in list_live_runs(folder):
        lines = _read_run_lines(folder, run) if run != current_run else []
        finished_gates = {line.fields.get("gate") for line in lines if line.kind is LineKind.GATE}
        drills += [
            RunningDrill(drill.gate, drill.nodes, drill.operator, run)
            for drill in find_unfinished_drills(lines)
            if drill.acquired_lock and not drill.recovered and drill.gate not in finished_gates
        ]
    return drills


def _read_run_lines(folder: Path, run: str) -> list[LogLine]:
    """Return one run's lines, oldest first. A damaged log is reported by its regular reader."""
    lines = []
    # An empty file cannot be mapped, which is a ValueError.
    with (
        suppress(OSError, ValueError, LedgerError),
        PrivateDirectory(folder).open_file(LOG_FILE, os.O_RDONLY) as handle,
        mmap.mmap(handle, 0, access=mmap.ACCESS_READ) as log,
    ):
        for line in _search_backwards(log, encode_canonical({"run": run})[1:-1]):
            if line.run == run:
                lines.append(line)
                if line.kind is LineKind.RUN_START:
                    break
    return lines[::-1]


def _search_backwards(log: mmap.mmap, text: bytes) -> Iterator[LogLine]:
    """Yield the complete lines that contain the text, newest first."""
    end = log.rfind(b"\n") + 1
    while (position := log.rfind(text, 0, end)) >= 0:
        end = log.rfind(b"\n", 0, position) + 1
        with suppress(RecordError):
            yield LogLine.decode(log[end : log.find(b"\n", position)])
