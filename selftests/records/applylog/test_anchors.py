"""Every kind of damage to a log is detected and reported with its line number."""

import errno
import os
import subprocess

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from rke2_acceptance.records.applylog import anchors
from rke2_acceptance.records.applylog.errors import LedgerError
from rke2_acceptance.records.applylog.ledger import HEAD_FILE, LOG_FILE, Ledger
from rke2_acceptance.records.applylog.record import LineKind
from rke2_acceptance.records.report.command import EXIT_NO_LOG, main
from selftests.records.applylog.log_builder import AT, LogBuilder


def build_chain(count, rewritten=0):
    """Return correctly chained lines, in which line `rewritten` has a different text."""
    story = LogBuilder()
    for number in range(1, count + 1):
        story.add(LineKind.STEP, text="other" if number == rewritten else "xxx", share=number / 7)
    return story.lines


def encode_lines(lines):
    return [line.encode() + b"\n" for line in lines]


LINES = build_chain(12)
ROWS = encode_lines(LINES)


def write_log(log, lines):
    (log / LOG_FILE).write_bytes(b"".join(encode_lines(lines)))
    (log / HEAD_FILE).write_bytes(lines[-1].head.encode())
    return log


def write_report(log, number):
    (log / f"run-{number}.html").write_text(
        f"<head>{anchors.format_anchor_meta_tag(LINES[number - 1].head)}</head>"
    )


def list_problems(log, remote=()):
    return [
        f"{problem.line}: {problem.text}" for problem in anchors.verify_log(log, remote).problems
    ]


def first_problem(log, *raw):
    (log / LOG_FILE).write_bytes(b"".join(raw))
    return next((problem.line for problem in anchors.verify_log(log).problems), None)


@pytest.fixture
def log(ledger):
    return write_log(ledger.folder, LINES)


def test_an_untouched_log_verifies(log):
    assert anchors.verify_log(log) == (log / LOG_FILE, 12, LINES[-1].head, (), (), 0, None, ())


@pytest.mark.parametrize("number", range(1, 13))
def test_each_kind_of_damage_is_detected_on_each_line(log, number):
    (*before, row), after = ROWS[:number], ROWS[number:]
    rehashed = encode_lines(build_chain(number, rewritten=number))[-1]
    for replacement in (row.replace(b"xxx", b"xyx"), rehashed, b"", b"\x00\xff\n", b"\n" + row):
        assert first_problem(log, *before, replacement, *after) == number
    assert first_problem(log, *before) == number
    assert first_problem(log, *before, row, row, *after) == number + 1


@pytest.mark.thorough
@settings(deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(order=st.permutations(ROWS), junk=st.binary(max_size=300))
def test_reordered_lines_and_junk_are_detected(log, order, junk):
    moved = (at + 1 for at, row in enumerate(order) if row != ROWS[at])
    assert first_problem(log, *order) == next(moved, None)
    assert first_problem(log, junk)


def test_the_head_may_be_one_line_behind_and_no_more(log):
    assert first_problem(log, *encode_lines(build_chain(13))) is None
    assert "one line behind" in anchors.verify_log(log).notes[0]
    assert first_problem(log, *encode_lines(build_chain(14))) == 14


@pytest.mark.parametrize(("name", "line"), [(HEAD_FILE, 12), (LOG_FILE, 1)])
def test_a_removed_file_is_found_without_naming_its_cluster(log, name, line):
    (log / name).unlink()
    assert anchors.verify_log(log).problems[0].line == line
    assert main(["verify", f"--reports={log.parent}"]) == 1


@pytest.mark.parametrize("emptied", [True, False])
def test_report_reveals_a_truncated_or_deleted_log(log, emptied):
    write_report(log, 12)
    message = "missing: run-12.html records line 12, the log was truncated here"
    assert list_problems(write_log(log, LINES[:4])) == [f"5: {message}"]
    (log / HEAD_FILE).unlink()
    (log / LOG_FILE).write_bytes(b"") if emptied else (log / LOG_FILE).unlink()
    assert list_problems(log) == [f"1: {message}"]
    with pytest.raises(LedgerError, match=r"it is empty, but run-12\.html was made from it"):
        Ledger.open(log.parent, log.name)


@pytest.mark.parametrize("damage", [b"", b"garbage", b"\xff\x00", b'{"seq": 1e999, "hash": 5}'])
def test_a_damaged_head_file_is_a_broken_log(log, damage, capsys):
    (log / HEAD_FILE).write_bytes(damage)
    assert main(["verify", f"--reports={log.parent}"]) == 1
    assert f"{LOG_FILE}:12: {log / HEAD_FILE} is damaged" in capsys.readouterr().out
    with pytest.raises(LedgerError, match="is damaged"):
        Ledger.open(log.parent, log.name)


def test_a_rewritten_chain_is_caught_by_the_bastion_and_by_an_older_report(log):
    write_report(log, 3)
    write_report(log, 9)
    remote = anchors.parse_anchors(f"# a comment\n7 {LINES[6].hash} then lab one\n\n", "ops01")
    assert anchors.verify_log(log, remote).matching_anchors == 3
    assert list_problems(write_log(log, build_chain(12, rewritten=5)), remote) == [
        (
            f"{n}: {source} records a different hash for line {n}: the log was rewritten "
            f"between lines 4 and {n}"
        )
        for n, source in ((7, "line 2 of ops01"), (9, "run-9.html"))
    ]


def test_a_report_without_an_anchor_is_a_note(log):
    (log / "half.html").write_bytes(b"<html>\xff")
    (log / "link.html").symlink_to(log / HEAD_FILE)
    assert (list_problems(log), len(anchors.verify_log(log).notes)) == ([], 2)


def test_missing_log_is_a_clear_error(tmp_path):
    with pytest.raises(LedgerError, match="no log yet"):
        anchors.verify_log(tmp_path)


def test_the_bastions_shell_keeps_anchors_privately(tmp_path, monkeypatch, log):
    monkeypatch.setenv("HOME", str(tmp_path))
    ledger = Ledger.open(log.parent, "lab", run="it's; $(false) `x`")
    for _ in range(2):
        anchor = anchors.store_anchor_on_bastion(
            ledger, AT, lambda command: subprocess.check_call(command, shell=True)
        )
    file = tmp_path / ".rke2-apply-log" / "lab.anchors"
    assert anchor == f"12 {LINES[-1].hash} 2026-11-30T03:04:05.000Z lab {ledger.run}"
    assert file.read_text() == f"{anchor}\n" * 2
    assert len(anchors.parse_anchors(file.read_text(), "ops01")) == 2
    assert [path.stat().st_mode & 0o777 for path in (file.parent, file)] == [0o700, 0o600]


@pytest.mark.thorough
def test_ten_thousand_lines_are_verified_in_one_reading(log):
    assert (
        Ledger.open(write_log(log, build_chain(10_000)).parent, "lab").append(LineKind.STEP).seq
        == 10_001
    )


@pytest.mark.parametrize("command", ["status", "show", "dod", "verify", "render"])
def test_unreadable_directory_is_not_reported_as_a_broken_log(command, log, monkeypatch, capsys):
    def refused(path, *args, opening=os.open, **kwargs):
        if path == log:
            raise PermissionError(errno.EACCES, os.strerror(errno.EACCES))
        return opening(path, *args, **kwargs)

    messages = {
        "lab": "lab cannot be read: Permission denied",
        "x" * 300: "[redacted] cannot be read: File name too long\n"
        "The value of --cluster is not repeated, because it may be a secret.",
    }
    with monkeypatch.context() as patch:
        patch.setattr(os, "open", refused)
        for name, message in messages.items():
            assert main([command, f"--reports={log.parent}", f"--cluster={name}"]) == EXIT_NO_LOG
            assert capsys.readouterr() == ("", f"{log.parent}/{message}\n")
