"""A run is alive from its begin to its end, and dead as soon as its process is."""

import fcntl
import os
import signal
import stat
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from rke2_acceptance.applylog.errors import LedgerError
from rke2_acceptance.applylog.liveness import RunLock, is_run_alive
from selftests.project.tree import ROOT

HOLD = (
    "import sys, time\n"
    "from pathlib import Path\n"
    "from rke2_acceptance.applylog.liveness import Life\n"
    "life = Life(Path(sys.argv[1]), 'other')\n"
    "life.begin()\n"
    "print('held', flush=True)\n"
    "time.sleep(60)\n"
)


def test_from_its_begin_to_its_end(tmp_path):
    life = RunLock(tmp_path, "mine")
    assert not is_run_alive(tmp_path, "mine")
    life.acquire()
    assert is_run_alive(tmp_path, "mine")
    assert not is_run_alive(tmp_path, "min")
    (file,) = tmp_path.iterdir()
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    life.release()
    assert not is_run_alive(tmp_path, "mine")
    life.release()
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize("how", [signal.SIGKILL, signal.SIGTERM])
def test_another_process_is_alive_until_it_is_killed(tmp_path, how):
    other = subprocess.Popen(
        [sys.executable, "-c", HOLD, str(tmp_path)], cwd=ROOT, stdout=subprocess.PIPE
    )
    try:
        assert other.stdout.readline() == b"held\n"
        assert is_run_alive(tmp_path, "other")
        mine = RunLock(tmp_path, "mine")
        mine.acquire()
        assert is_run_alive(tmp_path, "other")
    finally:
        os.kill(other.pid, how)
        other.wait(20)
        other.stdout.close()
    assert not is_run_alive(tmp_path, "other")
    # What it left is taken away by the next run, and its own is not.
    following = RunLock(tmp_path, "next")
    following.acquire()
    assert sorted(each.name for each in tmp_path.iterdir()) == ["run-mine.alive", "run-next.alive"]


def test_runs_that_begin_at_once_do_not_take_each_other_for_dead(tmp_path):
    lives = [RunLock(tmp_path, f"r{number}") for number in range(24)]
    gate = threading.Barrier(len(lives))
    with ThreadPoolExecutor(len(lives)) as pool:
        list(pool.map(lambda life: (gate.wait(), life.acquire()), lives))
    assert all(is_run_alive(tmp_path, f"r{number}") for number in range(24))
    for life in lives:
        life.release()


def test_a_file_made_anew_while_the_old_one_is_looked_at_stays(tmp_path, monkeypatch):
    """Two runs begin: one took the file away, a third holds a new one, the other comes late."""
    name = tmp_path / "run-third.alive"
    name.touch(mode=0o600)
    lock = fcntl.flock

    def late(handle, how):
        if how & fcntl.LOCK_NB and not held:
            name.unlink()
            held.append(os.open(name, os.O_RDWR | os.O_CREAT, 0o600))
            lock(held[0], fcntl.LOCK_EX)
        lock(handle, how)

    held = []
    monkeypatch.setattr(fcntl, "flock", late)
    RunLock(tmp_path, "mine").acquire()
    assert is_run_alive(tmp_path, "third")
    os.close(*held)


def test_a_link_in_its_place_is_refused(tmp_path):
    (tmp_path / "elsewhere").touch()
    (tmp_path / "run-mine.alive").symlink_to(tmp_path / "elsewhere")
    with pytest.raises(LedgerError, match="symbolic link"):
        RunLock(tmp_path, "mine").acquire()
    with pytest.raises(LedgerError, match="symbolic link"):
        is_run_alive(tmp_path, "mine")
