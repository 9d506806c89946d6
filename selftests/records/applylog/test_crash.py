"""Kills a writer before each of its system calls, and in the middle of a write."""

import itertools
import os
import random
import signal
from functools import partial

import pytest

from rke2_acceptance.records.applylog.anchors import verify_log
from rke2_acceptance.records.applylog.ledger import HEAD_FILE, Ledger
from rke2_acceptance.records.applylog.record import LineKind


def start_writer(reports, sizes, fatal=0):
    """Fork a writer that dies at its `fatal`-th system call.

    Return its pid, and a pipe that receives a dot for each line written.
    """
    (reading, writing), write, calls = os.pipe(), os.write, itertools.count(1)
    if pid := os.fork():
        os.close(writing)
        return pid, os.fdopen(reading, "rb")

    def counted(real, *args, **kwargs):
        if next(calls) == fatal:
            if real is write:
                write(args[0], args[1][: len(args[1]) // 2])
            os.kill(os.getpid(), signal.SIGKILL)
        return real(*args, **kwargs)

    try:
        ledger = Ledger.open(reports, "lab", run="killed")
        for name in ("open", "write", "fsync", "replace", "ftruncate", "lseek", "close", "fstat"):
            setattr(os, name, partial(counted, getattr(os, name)))
        for size in sizes:
            ledger.append(LineKind.STEP, padding="x" * size)
            write(writing, b".")
    finally:
        os._exit(0)


def assert_log_is_usable(reports, acknowledged):
    verification = verify_log(reports / "lab")
    assert verification.line_count >= acknowledged
    assert Ledger.open(reports, "lab").append(LineKind.RUN_START).seq == verification.line_count + 1
    assert verification.problems == verify_log(reports / "lab").problems == ()
    assert not list(reports.rglob("*.tmp"))
    return verification


@pytest.mark.thorough
def test_a_kill_at_any_system_call_leaves_a_log_that_verifies(tmp_path):
    fatal, killed = 0, True
    while killed:
        reports = tmp_path / str(fatal := fatal + 1)
        Ledger.open(reports, "lab", run="before").append(LineKind.RUN_START)
        pid, dots = start_writer(reports, [300, 300], fatal)
        killed = os.WIFSIGNALED(os.waitpid(pid, 0)[1])
        with dots:
            assert_log_is_usable(reports, 1 + len(dots.read()))
    assert fatal > 40


@pytest.mark.thorough
def test_a_kill_at_a_random_moment_leaves_a_log_that_verifies(tmp_path):
    for lines in random.Random(20261130).sample(range(1, 31), 4):
        pid, dots = start_writer(tmp_path, itertools.repeat(20_000))
        with dots:
            dots.read(lines)
            os.kill(pid, signal.SIGKILL)
            os.waitpid(pid, 0)
            assert_log_is_usable(tmp_path, lines + len(dots.read()))


@pytest.mark.parametrize("cut", [1, 40, 200])
def test_partial_last_line_of_any_length_is_repaired(tmp_path, ledger, cut):
    first = ledger.append(LineKind.STEP)
    ledger.append(LineKind.STEP, padding="x" * 100)
    ledger.path.write_bytes(ledger.path.read_bytes()[:-cut])
    (ledger.folder / HEAD_FILE).write_bytes(first.head.encode())
    assert (
        "after line 1; the next run moves them aside" in assert_log_is_usable(tmp_path, 1).notes[0]
    )
