"""Compact records and the checkpoint give the same state as full records and a full read."""

import os
import shutil

import pytest
from hypothesis import given
from hypothesis import strategies as st

from bench.health_log import generate_health_log
from rke2_acceptance.records.applylog import chain
from rke2_acceptance.records.applylog.errors import LedgerError
from rke2_acceptance.records.applylog.health import compact
from rke2_acceptance.records.applylog.ledger import Ledger
from rke2_acceptance.records.applylog.record import LineKind
from rke2_acceptance.records.applylog.state import checkpoint
from rke2_acceptance.records.applylog.state.log_state import LogReader
from rke2_acceptance.records.report import command
from rke2_acceptance.records.report.pages import render
from selftests.records.applylog.log_builder import build_log_state
from selftests.records.monitoring.results import DISK, NOW, record

VALUES = st.recursive(
    st.none() | st.integers(0, 2) | st.sampled_from("ab"),
    lambda inner: st.lists(inner, max_size=2) | st.dictionaries(st.sampled_from("01a"), inner),
    max_leaves=6,
)


def write_log(reports, runs=7):
    generate_health_log(reports, "prod", [record()], runs, runs_per_day=4)
    return reports / "prod"


def read_whole_log(folder):
    return build_log_state(chain.read_log_lines(folder))


def read_from_checkpoint(folder):
    reader = LogReader(folder, "")
    log = reader.read()
    assert reader.resumed_at
    return log


def summarize(log):
    return log.health, log.checks, log.lines, log.current.identity, log.open_undos


def run_command(folder, *arguments):
    return command.main([*arguments, f"--reports={folder.parent}"])


@pytest.mark.thorough
@given(VALUES, VALUES)
def test_patch_reverses_diff(old, new):
    assert compact.patch_json(old, compact.diff_json(old, new)) == new


@pytest.mark.thorough
@given(VALUES, VALUES)
def test_patch_accepts_changes_that_do_not_fit(old, changes):
    before = repr(old)
    compact.patch_json(old, changes)
    assert repr(old) == before


def test_compact_runs_extend_the_trends_and_keep_when_a_finding_began(tmp_path):
    folder = write_log(tmp_path)
    stored = list(chain.read_log_lines(folder))
    assert sum(line.kind is LineKind.CHECK for line in stored) == 2
    log = build_log_state(stored)
    history = log.health.get(None, "H11")
    assert len({value for _, value in history.trends["disk_free rke-cp01"].points}) > 6
    assert [finding.since[:16] for finding in history.findings.values()] == ["2026-01-02T00:00"]
    assert summarize(log) == summarize(build_log_state(compact.expand_compact_lines(stored)))


@pytest.mark.thorough
def test_the_state_keeps_nothing_of_old_unchanged_runs(tmp_path):
    """The generator relies on this when it leaves those runs out of its checkpoint."""
    generate_health_log(tmp_path, "prod", [record()], 500)
    resumed = read_from_checkpoint(tmp_path / "prod")
    assert summarize(resumed) == summarize(read_whole_log(tmp_path / "prod"))


def test_resuming_gives_what_a_full_read_gives(tmp_path):
    folder = write_log(tmp_path)
    Ledger.open(tmp_path, "prod").append(LineKind.CHECK, **record().to_fields())
    resumed = read_from_checkpoint(folder)
    assert summarize(resumed) == summarize(read_whole_log(folder))


@pytest.mark.parametrize("damage", ["missing", "cut", "flipped", "foreign", "ahead", "code"])
def test_an_invalid_checkpoint_is_ignored(tmp_path, damage):
    folder = write_log(tmp_path / "reports")
    path = folder / checkpoint.CHECKPOINT_FILE
    content, call = path.read_bytes(), b"cos\nmkdir\n(V%s\ntR." % bytes(tmp_path / "ran")
    if damage == "missing":
        path.unlink()
    elif damage in {"foreign", "ahead"}:
        shutil.copy(write_log(tmp_path / "other", 9 if damage == "ahead" else 3) / path.name, path)
    else:
        changed = {
            "cut": content[:-9],
            "flipped": content.replace(b"rke-cp01", b"rke-cp02"),
            "code": checkpoint._compute_digest(call) + call,
        }
        path.write_bytes(changed[damage])
    ledger = Ledger.open(folder.parent, "prod")
    assert not ledger.resumed_at
    assert not (tmp_path / "ran").exists()
    assert summarize(ledger.read()) == summarize(read_whole_log(folder))


def test_a_checkpoint_of_other_code_is_ignored(tmp_path, monkeypatch):
    folder = write_log(tmp_path)
    monkeypatch.setattr(checkpoint, "_SOURCES_HASH", b"another release")
    assert checkpoint.load_checkpoint(folder) is None


def test_damage_before_the_checkpoint_is_found_by_every_command(tmp_path):
    folder = write_log(tmp_path)
    path = folder / chain.LOG_FILE
    path.write_bytes(path.read_bytes().replace(b'summary"', b'summarY"', 1))
    assert [run_command(folder, name) for name in ("status", "dod", "verify")] == [1, 1, 1]
    for always_scan in (False, True):
        with pytest.raises(LedgerError, match="cannot be trusted"):
            Ledger.open(tmp_path, "prod", always_scan=always_scan)


def test_status_finds_a_log_that_was_cut_after_the_checkpoint(tmp_path):
    folder = write_log(tmp_path)
    size = (folder / chain.LOG_FILE).stat().st_size
    Ledger.open(tmp_path, "prod").append(LineKind.CHECK, **record().to_fields())
    os.truncate(folder / chain.LOG_FILE, size)
    assert run_command(folder, "status") == 1


def test_show_and_render_expand_compact_runs(tmp_path, capsys):
    folder = write_log(tmp_path)
    assert run_command(folder, "show", "--gate=H11") == 0
    assert capsys.readouterr().out.count("    values: ") == 7
    run = next(line.run for line in chain.read_log_lines(folder) if compact.is_compact(line))
    assert run_command(folder, "render", f"--run={run}") == 0
    assert "H11" in (folder / f"{run}.html").read_text()


def test_a_killed_run_gets_its_report_after_a_resumed_read(tmp_path):
    folder = write_log(tmp_path)
    killed = Ledger.open(tmp_path, "prod")
    killed.append(LineKind.RUN_START, gates=["H11", "H12"])
    killed.append(LineKind.CHECK, **record(DISK).to_fields())
    log = read_from_checkpoint(folder)
    (page,) = render.write_missing_reports(folder, log, NOW, current_run="next")
    assert "H11" in page.read_text()
    assert "it was killed" in page.read_text()


def test_unchanged_runs_do_not_accumulate_in_memory(tmp_path):
    assert len(read_whole_log(write_log(tmp_path, 4)).lines) == 2 * 4


@pytest.mark.thorough
@pytest.mark.parametrize("ending", [b"", b"\n"])
def test_a_line_of_three_gigabytes_is_refused(tmp_path, capsys, ending):
    folder = write_log(tmp_path, 1)
    with (folder / chain.LOG_FILE).open("r+b") as file:
        file.truncate(3 << 30)
        file.seek(0, os.SEEK_END)
        file.write(ending)
    assert run_command(folder, "status") == 1
    assert "longer than 64 MiB" in capsys.readouterr().err
    with pytest.raises(LedgerError, match="longer than 64 MiB"):
        Ledger.open(tmp_path, "prod")
