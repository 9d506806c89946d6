"""Every way to damage a log is found, by the number of the line."""

import errno
import os
import subprocess

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from rke2_acceptance.applylog import anchors
from rke2_acceptance.applylog.errors import LedgerError
from rke2_acceptance.applylog.ledger import HEAD_FILE, LOG_FILE, Ledger
from rke2_acceptance.applylog.record import LineKind
from rke2_acceptance.report.command import EXIT_NO_LOG, main
from selftests.applylog.story import AT, Story


def chain(count, rewritten=0):
    """Lines whose hashes are all right, one of them with another text."""
    story = Story()
    for number in range(1, count + 1):
        story.add(LineKind.STEP, text="other" if number == rewritten else "xxx", share=number / 7)
    return story.lines


def rows(lines):
    return [line.encode() + b"\n" for line in lines]


LINES = chain(12)
ROWS = rows(LINES)


def store(log, lines):
    (log / LOG_FILE).write_bytes(b"".join(rows(lines)))
    (log / HEAD_FILE).write_bytes(lines[-1].head.encode())
    return log


def report(log, number):
    (log / f"run-{number}.html").write_text(
        f"<head>{anchors.format_anchor_meta_tag(LINES[number - 1].head)}</head>"
    )


def problems(log, remote=()):
    return [f"{each.line}: {each.text}" for each in anchors.verify_log(log, remote).problems]


def first_problem(log, *raw):
    (log / LOG_FILE).write_bytes(b"".join(raw))
    return next((each.line for each in anchors.verify_log(log).problems), None)


@pytest.fixture
def log(ledger):
    return store(ledger.folder, LINES)


def test_an_untouched_log_verifies(log):
    assert anchors.verify_log(log) == (log / LOG_FILE, 12, LINES[-1].head, (), (), 0)


@pytest.mark.parametrize("number", range(1, 13))
def test_each_kind_of_damage_to_each_line(log, number):
    (*before, row), after = ROWS[:number], ROWS[number:]
    own_hash = rows(chain(number, rewritten=number))[-1]
    for instead in (row.replace(b"xxx", b"xyx"), own_hash, b"", b"\x00\xff\n", b"\n" + row):
        assert first_problem(log, *before, instead, *after) == number
    assert first_problem(log, *before) == number
    assert first_problem(log, *before, row, row, *after) == number + 1


@settings(deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(order=st.permutations(ROWS), junk=st.binary(max_size=300))
def test_any_other_order_and_any_junk(log, order, junk):
    moved = (at + 1 for at, row in enumerate(order) if row != ROWS[at])
    assert first_problem(log, *order) == next(moved, None)
    assert first_problem(log, junk)


def test_the_head_may_be_one_line_behind_and_no_more(log):
    assert first_problem(log, *rows(chain(13))) is None
    assert "one line behind" in anchors.verify_log(log).notes[0]
    assert first_problem(log, *rows(chain(14))) == 14


@pytest.mark.parametrize(("name", "line"), [(HEAD_FILE, 12), (LOG_FILE, 1)])
def test_a_removed_file_is_found_without_naming_its_cluster(log, name, line):
    (log / name).unlink()
    assert anchors.verify_log(log).problems[0].line == line
    assert main(["verify", f"--reports={log.parent}"]) == 1


@pytest.mark.parametrize("emptied", [True, False])
def test_a_log_cut_or_taken_away_with_its_head_is_caught_by_a_report(log, emptied):
    report(log, 12)
    cut = "missing: run-12.html remembers line 12, the log was cut here"
    assert problems(store(log, LINES[:4])) == [f"5: {cut}"]
    (log / HEAD_FILE).unlink()
    (log / LOG_FILE).write_bytes(b"") if emptied else (log / LOG_FILE).unlink()
    assert problems(log) == [f"1: {cut}"]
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
    report(log, 3)
    report(log, 9)
    remote = anchors.parse_anchors(f"# a comment\n7 {LINES[6].hash} then lab one\n\n", "ops01")
    assert anchors.verify_log(log, remote).matching_anchors == 3
    assert problems(store(log, chain(12, rewritten=5)), remote) == [
        f"{n}: {who} remembers another line {n}: the log was rewritten between lines 4 and {n}"
        for n, who in ((7, "line 2 of ops01"), (9, "run-9.html"))
    ]


def test_a_report_without_an_anchor_is_a_note(log):
    (log / "half.html").write_bytes(b"<html>\xff")
    (log / "link.html").symlink_to(log / HEAD_FILE)
    assert (problems(log), len(anchors.verify_log(log).notes)) == ([], 2)


def test_no_log_is_a_sentence(tmp_path):
    with pytest.raises(LedgerError, match="no log yet"):
        anchors.verify_log(tmp_path)


def test_the_bastions_shell_keeps_anchors_privately(tmp_path, monkeypatch, log):
    monkeypatch.setenv("HOME", str(tmp_path))
    ledger = Ledger.open(log.parent, "lab", run="it's; $(false) `x`")
    for _ in range(2):
        kept = anchors.store_anchor_on_bastion(
            ledger, AT, lambda command: subprocess.check_call(command, shell=True)
        )
    file = tmp_path / ".rke2-apply-log" / "lab.anchors"
    assert kept == f"12 {LINES[-1].hash} 2026-11-30T03:04:05.000Z lab {ledger.run}"
    assert file.read_text() == f"{kept}\n" * 2
    assert len(anchors.parse_anchors(file.read_text(), "ops01")) == 2
    assert [path.stat().st_mode & 0o777 for path in (file.parent, file)] == [0o700, 0o600]


def test_ten_thousand_lines_are_verified_in_one_reading(log):
    assert Ledger.open(store(log, chain(10_000)).parent, "lab").append(LineKind.STEP).seq == 10_001


@pytest.mark.parametrize("command", ["status", "show", "dod", "verify", "render"])
def test_a_folder_that_cannot_be_opened_is_no_broken_log(command, log, monkeypatch, capsys):
    def refused(path, *more, opening=os.open, **named):
        if path == log:
            raise PermissionError(errno.EACCES, os.strerror(errno.EACCES))
        return opening(path, *more, **named)

    with monkeypatch.context() as patch:
        patch.setattr(os, "open", refused)
        for name, why in (("lab", "Permission denied"), ("x" * 300, "File name too long")):
            assert main([command, f"--reports={log.parent}", f"--cluster={name}"]) == EXIT_NO_LOG
            assert capsys.readouterr() == ("", f"{log.parent / name} cannot be read: {why}\n")
