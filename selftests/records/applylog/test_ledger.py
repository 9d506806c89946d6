import fcntl
import multiprocessing
import os
import stat

import pytest

from rke2_acceptance.records.applylog import anchors
from rke2_acceptance.records.applylog.errors import LedgerError
from rke2_acceptance.records.applylog.ledger import LOCK_FILE, LOG_FILE, RESERVE_FILE, Ledger
from rke2_acceptance.records.applylog.record import LineKind, LogHead


def test_lines_are_numbered_chained_and_read_back(tmp_path, ledger):
    ledger.append(LineKind.RUN_START, cluster="lab", mode="lab")
    ledger.append(LineKind.STEP, text="two")
    first, second = ledger.lines()
    assert (first.seq, second.seq) == (1, 2)
    assert second.prev == first.hash
    assert second.run == "one"
    assert second.fields == {"text": "two"}
    assert ledger.head == LogHead(2, second.hash)
    assert Ledger.open(tmp_path, "lab", run="two").append(LineKind.RUN_START).seq == 3


@pytest.mark.usefixtures("open_umask")
def test_everything_is_private_under_any_umask(tmp_path):
    ledger = Ledger.open(tmp_path / "reports", "lab")
    ledger.append(LineKind.RUN_START)
    assert stat.S_IMODE(ledger.folder.stat().st_mode) == 0o700
    assert {stat.S_IMODE(path.stat().st_mode) for path in ledger.folder.iterdir()} == {0o600}


@pytest.mark.parametrize("name", ["", ".", "..", "../up", "a/b", ".lab", "a\nb", "a" * 200])
def test_cluster_name_cannot_escape_the_reports_directory(tmp_path, name):
    with pytest.raises(LedgerError, match="is not a valid directory name"):
        Ledger.open(tmp_path, name)


def test_loose_permissions_are_fixed_and_reported(tmp_path, ledger):
    ledger.append(LineKind.RUN_START)
    ledger.path.chmod(0o644)
    ledger.folder.chmod(0o755)
    reopened = Ledger.open(tmp_path, "lab")
    assert stat.S_IMODE(reopened.path.stat().st_mode) == 0o600
    assert stat.S_IMODE(reopened.folder.stat().st_mode) == 0o700
    (note,) = reopened.notes
    assert f"2 paths in {ledger.folder} could be read or changed by others" in note
    ledger.path.chmod(0o644)
    (note,) = Ledger.open(tmp_path, "lab").notes
    assert "could be read or changed by others (0644)" in note


@pytest.mark.parametrize("name", ["", LOG_FILE, LOCK_FILE, RESERVE_FILE, "apply-log.head"])
def test_symbolic_links_are_not_followed(tmp_path, name):
    elsewhere = tmp_path / "elsewhere"
    folder = tmp_path / "reports" / "lab"
    if name:
        folder.mkdir(parents=True)
        elsewhere.touch()
    else:
        folder.parent.mkdir()
        elsewhere.mkdir()
    (folder / name if name else folder).symlink_to(elsewhere)
    with pytest.raises(LedgerError, match="symbolic link"):
        Ledger.open(tmp_path / "reports", "lab").append(LineKind.RUN_START)
    assert elsewhere.is_dir() or elsewhere.read_bytes() == b""


def test_directory_of_another_user_is_refused(tmp_path, monkeypatch):
    uid = os.geteuid()
    Ledger.open(tmp_path, "lab")
    monkeypatch.setattr(os, "geteuid", lambda: uid + 1)
    with pytest.raises(LedgerError, match="not to you"):
        Ledger.open(tmp_path, "lab")


def test_directory_that_cannot_be_created_is_a_clear_error(tmp_path):
    (tmp_path / "reports").write_text("a file")
    with pytest.raises(LedgerError, match="this is the apply log's directory"):
        Ledger.open(tmp_path / "reports", "lab")


def test_fields_cannot_take_the_envelopes_names(ledger):
    for name in ("seq", "at", "run", "prev", "hash", "torn"):
        with pytest.raises(ValueError, match="cannot be named"):
            ledger.append(LineKind.STEP, **{name: "x"})
    assert not list(ledger.lines())


def test_secrets_do_not_reach_the_disk(ledger):
    ledger.append(LineKind.STEP, text="password=hunter2hunter2", nested={"token": "hunter2"})
    assert b"hunter2" not in ledger.path.read_bytes()


def test_partial_line_is_moved_aside_and_recorded_in_the_next_line(tmp_path, ledger):
    ledger.append(LineKind.RUN_START)
    with ledger.path.open("ab") as log:
        log.write(b'{"seq":2,"half')
    line = Ledger.open(tmp_path, "lab").append(LineKind.RUN_START)
    (torn,) = line.fields["torn"]
    assert torn["bytes"] == 14
    moved_file = ledger.folder / torn["file"]
    assert moved_file.read_bytes() == b'{"seq":2,"half'
    assert stat.S_IMODE(moved_file.stat().st_mode) == 0o600
    assert anchors.verify_log(ledger.folder).problems == ()


def test_open_run_repairs_a_partial_line_on_its_next_append(ledger):
    ledger.append(LineKind.RUN_START)
    with ledger.path.open("ab") as log:
        log.write(b"\x00" * 70_000)
    assert ledger.append(LineKind.STEP).fields["torn"]
    assert anchors.verify_log(ledger.folder).line_count == 2


def test_truncated_log_is_refused_by_every_writer(tmp_path, ledger):
    for _ in range(3):
        ledger.append(LineKind.STEP)
    rows = ledger.path.read_bytes().splitlines(keepends=True)
    ledger.path.write_bytes(b"".join(rows[:2]))
    with pytest.raises(LedgerError, match="ends with line 2, but the head file names line 3"):
        ledger.append(LineKind.STEP)
    with pytest.raises(LedgerError, match="log verify"):
        Ledger.open(tmp_path, "lab")


def test_a_changed_line_is_refused_on_opening_by_its_number(tmp_path, ledger):
    for index in range(4):
        ledger.append(LineKind.STEP, index=index)
    ledger.path.write_bytes(ledger.path.read_bytes().replace(b'"index":1', b'"index":7'))
    with pytest.raises(LedgerError, match="line 2: its content does not match its hash"):
        Ledger.open(tmp_path, "lab")


def test_lock_timeout_names_the_holder(tmp_path):
    ledger = Ledger.open(tmp_path, "lab", lock_timeout=0.05)
    with (ledger.folder / LOCK_FILE).open("rb") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        with pytest.raises(LedgerError, match=rf"process {os.getpid()} has locked the apply log"):
            ledger.append(LineKind.STEP)
    assert ledger.append(LineKind.STEP).seq == 1


def write_lines(reports, run, count, barrier):
    ledger = Ledger.open(reports, "lab", run=run, lock_timeout=60)
    barrier.wait()
    for index in range(count):
        ledger.append(LineKind.STEP, index=index, padding="x" * (index * 37 % 5000))


@pytest.mark.thorough
def test_two_runs_alternate_and_never_mix(tmp_path):
    context = multiprocessing.get_context("fork")
    barrier = context.Barrier(2)
    writers = [
        context.Process(target=write_lines, args=(tmp_path, run, 200, barrier))
        for run in ("one", "two")
    ]
    for writer in writers:
        writer.start()
    for writer in writers:
        writer.join()
    assert [writer.exitcode for writer in writers] == [0, 0]
    lines = list(Ledger.open(tmp_path, "lab").lines())
    assert anchors.verify_log(tmp_path / "lab").problems == ()
    for run in ("one", "two"):
        assert [line.fields["index"] for line in lines if line.run == run] == list(range(200))
