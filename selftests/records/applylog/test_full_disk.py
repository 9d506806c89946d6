import contextlib
import errno
import os
import shutil
import subprocess
from pathlib import Path
from unittest.mock import Mock

import pytest

from rke2_acceptance.records.applylog import anchors
from rke2_acceptance.records.applylog.errors import LedgerError
from rke2_acceptance.records.applylog.ledger import RESERVE_FILE, Ledger
from rke2_acceptance.records.applylog.record import LineKind
from rke2_acceptance.session.run_state import RunState


class SimulatedDisk:
    """Simulates a disk of 1 MB by patching `os.write` and the calls that free space."""

    def __init__(self, path, monkeypatch):
        self.path = path
        self._free_bytes = 1024 * 1024
        self._ballast = 0
        self._real = {name: getattr(os, name) for name in ("write", "ftruncate", "replace")}
        for name in self._real:
            monkeypatch.setattr(os, name, getattr(self, f"_{name}"))

    def fill(self):
        self._ballast, self._free_bytes = self._free_bytes, 0

    def empty(self):
        self._free_bytes += self._ballast

    def _write(self, handle, data):
        if not self._free_bytes:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        written = self._real["write"](handle, data[: self._free_bytes])
        self._free_bytes -= written
        return written

    def _ftruncate(self, handle, size):
        self._free_bytes += os.fstat(handle).st_size - size
        self._real["ftruncate"](handle, size)

    def _replace(self, source, target, **where):
        with contextlib.suppress(FileNotFoundError):
            self._free_bytes += os.stat(target, dir_fd=where["dst_dir_fd"]).st_size
        self._real["replace"](source, target, **where)


class MountedDisk:
    """A tmpfs of 1 MB."""

    def __init__(self, path):
        self.path = path
        options = ["-t", "tmpfs", "-o", "size=1m,mode=0700", "tmpfs", str(path)]
        subprocess.run(["mount", *options], check=True)

    def fill(self):
        with (self.path / "ballast").open("wb", buffering=0) as ballast:
            while shutil.disk_usage(self.path).free:
                ballast.write(b"x" * 4096)

    def empty(self):
        (self.path / "ballast").unlink()


def may_mount():
    """Whether the kernel lets this process mount (CAP_SYS_ADMIN, bit 21)."""
    with contextlib.suppress(OSError):
        for row in Path("/proc/self/status").read_text().splitlines():
            if row.startswith("CapEff:"):
                return bool(int(row.split()[1], 16) >> 21 & 1)
    return False


@pytest.fixture(params=["simulated", "mounted"] if may_mount() else ["simulated"])
def small_disk(request, tmp_path, monkeypatch):
    if request.param == "simulated":
        yield SimulatedDisk(tmp_path, monkeypatch)
        return
    yield MountedDisk(tmp_path)
    subprocess.run(["umount", "--lazy", str(tmp_path)], check=True)


def write_until_full(ledger, kind):
    """Append 3 MB of lines, which is more than the disk and its reserve can hold."""
    for _ in range(1000):
        ledger.append(kind, gate="C.1", text="x" * 3000)


def test_full_disk_loses_no_line_and_the_reserve_is_used_and_restored(small_disk):
    ledger = Ledger.open(small_disk.path, "lab")
    ledger.append(LineKind.RUN_START)
    reserve = (ledger.folder / RESERVE_FILE).stat()
    assert reserve.st_blocks * 512 >= reserve.st_size == 256 * 1024
    small_disk.fill()
    with pytest.raises(LedgerError, match="No space left on device; the line was not"):
        write_until_full(ledger, LineKind.DEVIATION)
    before = ledger.head
    with pytest.raises(LedgerError, match="went into the reserve"):
        write_until_full(ledger, LineKind.GATE)
    ledger.append(LineKind.STEP, text="undone")
    ledger.append(LineKind.RUN_END, status=3)
    with pytest.raises(LedgerError):
        ledger.append(LineKind.RUN_START)
    verification = anchors.verify_log(ledger.folder)
    assert verification.problems == ()
    assert verification.head.seq > before.seq
    assert [line.kind for line in ledger.lines()][-2:] == [LineKind.STEP, LineKind.RUN_END]
    small_disk.empty()
    reopened = Ledger.open(small_disk.path, "lab")
    reopened.append(LineKind.RUN_START)
    assert (reopened.folder / RESERVE_FILE).stat().st_blocks * 512 >= 256 * 1024
    assert anchors.verify_log(reopened.folder).problems == ()


@pytest.mark.parametrize("code", [errno.ENOSPC, errno.EIO, errno.EROFS, errno.EDQUOT])
def test_failing_write_is_rolled_back_and_reported(ledger, monkeypatch, code):
    ledger.append(LineKind.RUN_START)
    before = ledger.path.read_bytes()
    real = os.write

    def write(handle, data):
        if bytes(data[:6]) == b'{"at":':
            real(handle, data[: len(data) // 2])
            raise OSError(code, os.strerror(code))
        return real(handle, data)

    monkeypatch.setattr(os, "write", write)
    with pytest.raises(LedgerError, match="the lines before it are safe"):
        ledger.append(LineKind.AUTHORIZATION, name="anna")
    assert ledger.path.read_bytes() == before
    monkeypatch.undo()
    assert ledger.append(LineKind.STEP).seq == 2


@pytest.mark.parametrize("code", [errno.EIO, errno.EROFS])
def test_a_disk_that_is_not_full_is_not_called_full(ledger, monkeypatch, code):
    monkeypatch.setattr(os, "fsync", Mock(side_effect=OSError(code, os.strerror(code))))
    with pytest.raises(LedgerError, match="copy the directory") as error:
        ledger.append(LineKind.RUN_START)
    assert "Free" not in str(error.value)


def test_a_run_logs_its_undo_and_verdict_after_a_refused_sample(tmp_path, monkeypatch):
    disk = SimulatedDisk(tmp_path, monkeypatch)
    run = RunState(Mock(), Ledger.open(tmp_path, "lab"), [], "Ada")
    assert run.write_log(LineKind.RUN_START)
    disk.fill()
    assert not run.write_log(LineKind.SAMPLE, gate="C.5")
    assert not run.log_step("start keepalived", gate="C.5"), "no further fault may start"
    run.write_log(LineKind.GATE, gate="C.5", verdict="PASS")
    assert [line.kind for line in run.ledger.lines()][1:] == [LineKind.STEP, LineKind.GATE]
