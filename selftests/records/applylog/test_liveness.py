"""A run is alive while it holds its lock, and dead as soon as its process is."""

import fcntl
import os
import signal
import stat
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from rke2_acceptance.records.applylog.errors import LedgerError
from rke2_acceptance.records.applylog.liveness import RunLock, is_run_alive
from selftests.project.tree import ROOT

HOLD_LOCK_SCRIPT = (
    "import sys, time\n"
    "from pathlib import Path\n"
    "from rke2_acceptance.records.applylog.liveness import RunLock\n"
    "lock = RunLock(Path(sys.argv[1]), 'other')\n"
    "lock.acquire()\n"
    "print('held', flush=True)\n"
    "time.sleep(60)\n"
)


def test_run_is_alive_from_acquire_to_release(tmp_path):
    lock = RunLock(tmp_path, "mine")
    assert not is_run_alive(tmp_path, "mine")
    lock.acquire()
    assert is_run_alive(tmp_path, "mine")
    assert not is_run_alive(tmp_path, "min")
    (file,) = tmp_path.iterdir()
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    lock.release()
    assert not is_run_alive(tmp_path, "mine")
    lock.release()
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize("signal_number", [signal.SIGKILL, signal.SIGTERM])
def test_another_process_is_alive_until_it_is_killed(tmp_path, signal_number):
    other = subprocess.Popen(
        [sys.executable, "-c", HOLD_LOCK_SCRIPT, str(tmp_path)], cwd=ROOT, stdout=subprocess.PIPE
    )
    try:
        assert other.stdout.readline() == b"held\n"
        assert is_run_alive(tmp_path, "other")
        mine = RunLock(tmp_path, "mine")
        mine.acquire()
        assert is_run_alive(tmp_path, "other")
    finally:
        os.kill(other.pid, signal_number)
        other.wait(60)
        other.stdout.close()
    assert not is_run_alive(tmp_path, "other")
    # The next run removes the dead run's file, but not that of a live run.
    following = RunLock(tmp_path, "next")
    following.acquire()
    assert sorted(path.name for path in tmp_path.iterdir()) == ["run-mine.alive", "run-next.alive"]


def test_concurrent_runs_do_not_remove_each_others_lock(tmp_path):
    locks = [RunLock(tmp_path, f"r{number}") for number in range(24)]
    barrier = threading.Barrier(len(locks))
    with ThreadPoolExecutor(len(locks)) as pool:
        list(pool.map(lambda lock: (barrier.wait(), lock.acquire()), locks))
    assert all(is_run_alive(tmp_path, f"r{number}") for number in range(24))
    for lock in locks:
        lock.release()


def test_lock_file_recreated_during_cleanup_is_kept(tmp_path, monkeypatch):
    """One run has removed the stale file and its owner has locked a new one; we come late."""
    name = tmp_path / "run-third.alive"
    name.touch(mode=0o600)
    lock = fcntl.flock

    def late(handle, operation):
        if operation & fcntl.LOCK_NB and not handles:
            name.unlink()
            handles.append(os.open(name, os.O_RDWR | os.O_CREAT, 0o600))
            lock(handles[0], fcntl.LOCK_EX)
        lock(handle, operation)

    handles = []
    monkeypatch.setattr(fcntl, "flock", late)
    RunLock(tmp_path, "mine").acquire()
    assert is_run_alive(tmp_path, "third")
    os.close(*handles)


def test_symlink_as_lock_file_is_refused(tmp_path):
    (tmp_path / "elsewhere").touch()
    (tmp_path / "run-mine.alive").symlink_to(tmp_path / "elsewhere")
    with pytest.raises(LedgerError, match="symbolic link"):
        RunLock(tmp_path, "mine").acquire()
    with pytest.raises(LedgerError, match="symbolic link"):
        is_run_alive(tmp_path, "mine")
