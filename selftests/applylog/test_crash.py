"""A writer that is killed: before each of its system calls, and in the middle of a write."""

import itertools
import os
import random
import signal
from functools import partial

import pytest

from rke2_acceptance.applylog.anchors import verify_log
from rke2_acceptance.applylog.ledger import HEAD_FILE, Ledger
from rke2_acceptance.applylog.record import LineKind


def writer(reports, sizes, fatal=0):
    """A fork that dies at its `fatal` system call; its pid, and a pipe with a dot for each line."""
    (reading, writing), write, calls = os.pipe(), os.write, itertools.count(1)
    if pid := os.fork():
        os.close(writing)
        return pid, os.fdopen(reading, "rb")

    def counted(real, *given, **more):
        if next(calls) == fatal:
            if real is write:
                write(given[0], given[1][: len(given[1]) // 2])
            os.kill(os.getpid(), signal.SIGKILL)
        return real(*given, **more)

    try:
        ledger = Ledger.open(reports, "lab", run="killed")
        for name in ("open", "write", "fsync", "replace", "ftruncate", "lseek", "close", "fstat"):
            setattr(os, name, partial(counted, getattr(os, name)))
        for size in sizes:
            ledger.append(LineKind.STEP, padding="x" * size)
            write(writing, b".")
    finally:
        os._exit(0)


def goes_on(reports, acknowledged):
    found = verify_log(reports / "lab")
    assert found.line_count >= acknowledged
    assert Ledger.open(reports, "lab").append(LineKind.RUN_START).seq == found.line_count + 1
    assert found.problems == verify_log(reports / "lab").problems == ()
    assert not list(reports.rglob("*.tmp"))
    return found


def test_a_kill_at_any_system_call_leaves_a_log_that_verifies(tmp_path):
    fatal, killed = 0, True
    while killed:
        reports = tmp_path / str(fatal := fatal + 1)
        Ledger.open(reports, "lab", run="before").append(LineKind.RUN_START)
        pid, dots = writer(reports, [300, 300], fatal)
        killed = os.WIFSIGNALED(os.waitpid(pid, 0)[1])
        with dots:
            goes_on(reports, 1 + len(dots.read()))
    assert fatal > 40


def test_a_kill_at_a_random_moment_leaves_a_log_that_verifies(tmp_path):
    for lines in random.Random(20261130).sample(range(1, 31), 4):
        pid, dots = writer(tmp_path, itertools.repeat(20_000))
        with dots:
            dots.read(lines)
            os.kill(pid, signal.SIGKILL)
            os.waitpid(pid, 0)
            goes_on(tmp_path, lines + len(dots.read()))


@pytest.mark.parametrize("cut", [1, 40, 200])
def test_every_length_of_a_torn_last_line_is_settled(tmp_path, ledger, cut):
    first = ledger.append(LineKind.STEP)
    ledger.append(LineKind.STEP, padding="x" * 100)
    ledger.path.write_bytes(ledger.path.read_bytes()[:-cut])
    (ledger.folder / HEAD_FILE).write_bytes(first.head.encode())
    assert "after line 1; the next run moves them aside" in goes_on(tmp_path, 1).notes[0]
