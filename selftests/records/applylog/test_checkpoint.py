"""Every command gets the same state and the same refusals with the checkpoint as without it."""

import itertools
import random
import signal
import tarfile
from collections import deque
from dataclasses import fields, is_dataclass
from enum import Enum
from functools import cache, partialmethod
from pathlib import Path
from unittest.mock import Mock

import msgspec
import pytest

from rke2_acceptance.cluster.queries.findings import Finding, Fix
from rke2_acceptance.common.findings.repairs import Edit, Effect
from rke2_acceptance.procedures import gates
from rke2_acceptance.procedures.model.declarations import Declarations, GateDeclaration
from rke2_acceptance.records.applylog import anchors, chain, holder, ledger, progress
from rke2_acceptance.records.applylog.errors import LedgerError
from rke2_acceptance.records.applylog.ledger import Ledger
from rke2_acceptance.records.applylog.record import LineKind, LogHead, LogLine
from rke2_acceptance.records.applylog.state import checkpoint
from rke2_acceptance.records.applylog.state.log_state import LogExcerpt, LogReader, LogState
from rke2_acceptance.records.report import command
from rke2_acceptance.records.report.pages import render
from selftests.records.applylog.log_builder import AT, LogBuilder
from selftests.session.suite import begin, log_lines

KEPT = Path(__file__).parents[2] / "kept"


@pytest.fixture
def folder(tmp_path):
    (tmp_path / "lab").mkdir(mode=0o700)
    yield tmp_path / "lab"
    gates.use_declarations(Declarations())


def write_log(folder, lines):
    (folder / chain.LOG_FILE).write_bytes(b"".join(line.encode() + b"\n" for line in lines))
    (folder / chain.HEAD_FILE).write_bytes(lines[-1].head.encode())


def open_log(folder):
    return Ledger.open(folder.parent, folder.name)


def build_verdicts(verdict="PASS"):
    builder = LogBuilder().bind()
    for _ in range(19):
        builder.decide("C.2", verdict)
    return builder.lines


@cache
def read_recorded_lines(archive_name):
    with tarfile.open(KEPT / archive_name) as archive:
        member = next(item for item in archive if item.name.endswith("lab/apply-log.jsonl"))
        return list(map(LogLine.decode, archive.extractfile(member).read().splitlines()))


def expand_attributes(value):
    """Return all that an object contains, including what its own comparison would ignore."""
    if isinstance(value, dict):
        return [(key, expand_attributes(item)) for key, item in value.items()]
    if isinstance(value, list | tuple | deque):
        return list(map(expand_attributes, value))
    if isinstance(value, msgspec.Struct):
        return expand_attributes(msgspec.structs.asdict(value))
    if is_dataclass(value):
        return [expand_attributes(getattr(value, field.name)) for field in fields(value)]
    if hasattr(value, "__dict__") and not isinstance(value, Enum):
        text = str(value) if isinstance(value, str) else None
        return text, expand_attributes(sorted(vars(value).items()))
    return value


@pytest.mark.thorough
@pytest.mark.parametrize("seed", range(2))
@pytest.mark.parametrize("archive_name", ["format-1.tar.xz", "reports-0.3.dev.tar.xz"])
def test_the_state_does_not_depend_on_where_checkpoints_were_saved(
    folder, monkeypatch, archive_name, seed
):
    generator = random.Random(seed)
    short_excerpt = partialmethod(LogExcerpt.__init__, max_recent_lines=generator.randint(5, 200))
    monkeypatch.setattr(LogExcerpt, "__init__", short_excerpt)
    monkeypatch.setattr(ledger, "_LINES_PER_CHECKPOINT", generator.randint(30, 60))
    builder = LogBuilder()
    for line in read_recorded_lines(archive_name):
        # A missing line leaves a run, a step or an undo unfinished.
        if generator.random() > 0.1:
            builder.add(line.kind, line.run, **line.fields)
    lines = builder.lines
    expected = LogState()
    ends = [0, *sorted(generator.sample(range(60, len(lines)), 3)), len(lines)]
    for start, end in itertools.pairwise(ends):
        write_log(folder, lines[:end])
        opened = open_log(folder)
        assert bool(opened.resumed_at) == bool(start)
        expected.excerpt.current_run = opened.run
        for line in lines[start:end]:
            expected.add_line(line)
        assert expand_attributes(opened.read()) == expand_attributes(expected)
        opened.read().undo_tracker.running_drills = ["this must not reach the next run"]


@pytest.mark.parametrize("was_drill", [False, True])
@pytest.mark.parametrize("is_drill", [False, True])
@pytest.mark.parametrize("has_checkpoint", [False, True])
def test_a_verdict_survives_a_restore_only_if_its_gate_was_and_is_a_drill(
    folder, was_drill, is_drill, has_checkpoint
):
    def declare(drill):
        return Declarations(gates=(GateDeclaration("E.20", "claim", "test_a.py:1", drill=drill),))

    builder = LogBuilder().add(LineKind.RUN_START, declared=msgspec.to_builtins(declare(was_drill)))
    write_log(folder, builder.bind().decide("E.20").restore().add(LineKind.RUN_END).lines)
    if has_checkpoint:
        open_log(folder)
    gates.use_declarations(declare(is_drill), pin=True)
    opened = open_log(folder)
    opened.append(LineKind.RUN_START, declared=msgspec.to_builtins(declare(is_drill)))
    assert ("E.20" in opened.read().current.records) == (was_drill and is_drill)
    assert gates.get_gate("E.20").drill == is_drill


def test_a_checkpoint_can_hold_every_part_of_a_finding(folder):
    repair = Fix("correct it", Effect.HARMLESS, edits=Edit.SETTING)
    finding = Finding("it is wrong").copy_with(diagnose=("read it",), fix=(repair,))
    write_log(folder, build_verdicts())
    checkpoint.save_checkpoint(folder, chain.ChainVerifier(), finding)
    assert checkpoint.load_checkpoint(folder)[1] == finding


def test_any_changed_byte_before_the_checkpoint_is_refused(folder):
    write_log(folder, build_verdicts())
    open_log(folder)
    path = folder / chain.LOG_FILE
    original = path.read_bytes()
    for offset in random.Random(0).sample(range(len(original)), 20):
        changed = bytearray(original)
        changed[offset] ^= 1
        path.write_bytes(changed)
        assert LogReader(folder, "").verify()[1].problems
        with pytest.raises(LedgerError, match="cannot be trusted"):
            open_log(folder)


@pytest.mark.parametrize("name", ["status", "dod"])
def test_a_checkpoint_does_not_hide_that_a_report_contradicts_the_log(folder, capsys, name):
    anchor = anchors.format_anchor_meta_tag(build_verdicts("FAIL")[3].head)
    (folder / "report.html").write_text(anchor)
    write_log(folder, build_verdicts("PASS"))
    open_log(folder)
    assert command.main([name, f"--reports={folder.parent}"]) == 1
    assert "report.html records a different hash" in capsys.readouterr().err


def test_a_line_that_is_added_during_a_verification_is_no_truncation(folder, monkeypatch):
    lines = build_verdicts()
    write_log(folder, lines[:-1])

    def read_head_after_append(_):
        write_log(folder, lines)
        return chain.read_head(folder)

    monkeypatch.setattr(anchors, "read_head", read_head_after_append)
    assert not anchors.verify_log(folder).problems


def test_an_interrupted_read_is_continued_by_the_next_run(folder, monkeypatch):
    write_log(folder, build_verdicts())
    monkeypatch.setattr(ledger, "_LINES_PER_CHECKPOINT", 5)
    with monkeypatch.context() as patch:
        update = Mock(side_effect=[*[None] * 12, KeyboardInterrupt])
        patch.setattr(progress.ReadProgress, "update", update)
        with pytest.raises(KeyboardInterrupt):
            open_log(folder)
    assert open_log(folder).resumed_at == 10


def test_neither_a_killed_run_nor_another_holder_needs_the_old_lines(folder, monkeypatch):
    lines = build_verdicts()
    write_log(folder, lines)
    open_log(folder).append(LineKind.RUN_START, gates=["C.2"])
    open_log(folder).append(LineKind.LATCH, state="cleared")
    decode = Mock(wraps=LogLine.decode)
    monkeypatch.setattr(LogLine, "decode", decode)
    opened = open_log(folder)
    holders = [holder.Holder(head, "", "Ada") for head in (lines[3].head, LogHead(9, "a" * 64))]
    assert "forked from it after line 4" in holder.find_difference(opened, holders).description
    assert render.write_missing_reports(
        folder, opened.read(), AT, current_run=opened.run, after_seq=opened.resumed_at
    )
    assert decode.call_count < len(lines)
    open_log(folder)
    assert open_log(folder).resumed_at == opened.head.seq


@pytest.mark.parametrize("name", ["status", "dod", "verify", "show"])
def test_a_slow_read_shows_progress_on_standard_error(folder, monkeypatch, capfd, name):
    write_log(folder, build_verdicts())
    monkeypatch.setattr(progress, "_MIN_BYTES", 0)
    monkeypatch.setattr(progress, "monotonic", itertools.count().__next__)
    assert command.main([name, f"--reports={folder.parent}"]) == int(name == "dod")
    output = capfd.readouterr()
    assert 1 < output.err.count("Reading the apply log: ") < 10
    assert "Reading" not in output.out
    assert not (folder / checkpoint.CHECKPOINT_FILE).exists()


SIGNALLING_PLUGIN = """
import signal
from rke2_acceptance.records.applylog import progress

progress._MIN_BYTES = 0
progress._FIRST_DELAY_SECONDS = 0
update = progress.ReadProgress.update

def update_and_signal(self, offset):
    update(self, offset)
    signal.raise_signal({number})

progress.ReadProgress.update = update_and_signal
"""


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("arguments", "number"),
    [(["restore", "status"], signal.SIGTERM), (["--gate=0.1"], signal.SIGINT)],
    ids=["restore", "gate"],
)
def test_a_signal_ends_a_run_while_it_reads_the_log(folder, tmp_path, arguments, number):
    lines = build_verdicts()
    write_log(folder, lines)
    (tmp_path / "signalling.py").write_text(SIGNALLING_PLUGIN.format(number=int(number)))
    options = ["--lab", f"--reports={tmp_path}", "-o", f"pythonpath={tmp_path}", "-p", "signalling"]
    wait = begin(*arguments, *options, is_command=True)
    result = wait()
    assert result.status == 2, result.text
    assert "Reading the apply log: " in result.text
    assert result.text.rstrip().endswith("Interrupted.")
    assert len(log_lines(tmp_path)) == len(lines)
    assert not list(folder.glob("*.html"))
