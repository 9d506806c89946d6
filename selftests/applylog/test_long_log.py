"""A long log is read once, and what is held of it does not grow with it."""

from __future__ import annotations

from rke2_acceptance.applylog.counting.excerpt import Excerpt
from rke2_acceptance.applylog.counting.log import Log
from rke2_acceptance.applylog.counting.standing import standings
from rke2_acceptance.applylog.counting.unfinished import unfinished
from rke2_acceptance.applylog.record import Kind, Line
from rke2_acceptance.asking.milestones import LOCKING, RECOVERED
from selftests.applylog.story import Story


def test_only_what_is_new_is_read(ledger, decide, monkeypatch):
    decide("B.1")
    ledger.read()
    decide("B.2")
    decode, read = Line.decode, []
    monkeypatch.setattr(Line, "decode", lambda raw: read.append(raw) or decode(raw))
    assert list(ledger.read().said) == list(ledger.read().said) == ["B.1", "B.2"]
    assert len(read) == 1


def test_old_runs_are_let_go_but_for_what_they_left_open():
    story = Story()
    story.accept()
    for run in ("killed", *map(str, range(500))):
        story.add(Kind.RUN_START, run, nodes=story.lines[0].fields["nodes"])
        for step in (LOCKING, "stop"):
            for state in ("sending", "done"):
                story.add(Kind.STEP, run, gate="C.6", step=step, state=state)
        if run != "killed":
            story.add(Kind.STEP, run, gate="C.6", step=RECOVERED, state="done")
            story.add(Kind.RUN_END, run)
    short, whole = Log(Excerpt(most=50)), Log(Excerpt(most=None))
    for line in story.lines:
        short.take(line)
        whole.take(line)
    assert len(short.lines) < 200 < len(whole.lines) / 10
    assert standings(short) == standings(whole)
    assert unfinished(short.lines) == unfinished(whole.lines) != []
    assert [each.run for each in short.undos] == ["killed"]
