"""A drill in the reports and on the console."""

import base64
import re
from typing import TYPE_CHECKING

import pytest

from rke2_acceptance.records.applylog.record import GateRecord, LineKind
from rke2_acceptance.records.applylog.state import history
from rke2_acceptance.records.report.console import format_run_lines
from rke2_acceptance.records.report.pages.templating import get_jinja_environment
from selftests.records.report.test_pages import Structure

if TYPE_CHECKING:
    from rke2_acceptance.records.applylog.canonical_json import JSON

SVG = '<svg xmlns="http://www.w3.org/2000/svg"><script>alert(1)</script></svg>'
ONE_OUTAGE: dict[str, JSON] = {
    "longest": 0.3,
    "total": 0.5,
    "first_failure": 0.5,
    "last_failure": 0.7,
    "gaps": [{"start": 0.5, "end": 0.8, "seconds": 0.3, "kinds": ["no-route", "closed"]}],
}
NO_OUTAGE: dict[str, JSON] = {
    "longest": 0.0,
    "total": 0.0,
    "first_failure": None,
    "last_failure": None,
    "gaps": [],
}
TOTALS: dict[str, JSON] = {
    "new": ONE_OUTAGE,
    "reused": NO_OUTAGE,
    "combined": ONE_OUTAGE,
    "blind": {"longest": 0.1, "total": 0.2},
    "connections": 4,
    "interval": 0.25,
    "seconds": 12.5,
    "trouble": "",
}
ARMING = "sudo -n systemd-run --unit=rke2-undo-one-C-5 --on-active=120s -- …"


def render_drill(record, lines):
    return str(get_jinja_environment().get_template("drill.html").module.drill(record, lines))


class DrillLog:
    """Writes the lines of one drill."""

    def __init__(self, ledger, make_record):
        self._ledger = ledger
        self._make = make_record
        ledger.append(
            LineKind.AUTHORIZATION,
            name="Ada",
            scope=["C.5", "C.6"],
            given="2026-11-30T03:00:00Z",
            until="2026-11-30T03:45:00Z",
            operator="grace@ctl",
            identity="ab" * 32,
        )

    def step(self, title, state, **more):
        self._ledger.append(LineKind.STEP, gate="C.5", step=title, state=state, **more)

    def armed(self):
        self.step("begin", "ready", host="rke-cp01", expected=["at most one gap of 10 s"])
        self.step("arm the undo", "sending", host="rke-cp01", command=ARMING)
        self.step("arm the undo", "done", host="rke-cp01", command=ARMING, after=120.0)

    def detail(self, **facts):
        record = self._make("C.5", facts=facts)
        line = self._ledger.append(LineKind.GATE, identity=None, **record.to_fields())
        return render_drill(GateRecord.from_line(line), list(self._ledger.lines()))


@pytest.fixture
def drill_log(ledger, make_record):
    return DrillLog(ledger, make_record)


def get_text(page):
    return " ".join(Structure(page).text.split())


def get_table_rows(page):
    return [get_text(row) for row in re.findall(r"(?s)<tr>.*?</tr>", page)]


def test_report_shows_authorization_proof_and_undo(drill_log):
    drill_log.armed()
    drill_log.step("the fault is proved", "done", host="rke-cp01", seen="keepalived is stopped")
    drill_log.step("disarm the undo", "sending", host="rke-cp01", command="stop it")
    drill_log.step("disarm the undo", "done", host="rke-cp01", command="stop it")
    drill_log.step("recovery", "done")
    text = get_text(drill_log.detail())
    assert "Ada authorizes C.5, C.6 until 2026-11-30T03:45:00Z" in text
    assert "operator grace@ctl; for the cluster abababab" in text
    assert "at most one gap of 10 s" in text
    assert re.search(r"proof of the fault ?keepalived is stopped, at \d\d:\d\d:\d\dZ", text)
    assert re.search(r"armed on rke-cp01 at \S+, to run automatically after 120 s; disarmed", text)


def test_a_drill_that_cannot_be_undone_says_why(drill_log):
    drill_log.step("begin", "ready", host="rke-platform02", expected=[])
    drill_log.step("no undo", "done", host="rke-platform02", why="a reboot cannot be taken back")
    drill_log.step("recovery", "done")
    assert "undonone: a reboot cannot be taken back; recovery done" in get_text(drill_log.detail())


def test_unproved_fault_and_armed_undo_are_reported(drill_log):
    drill_log.armed()
    text = get_text(drill_log.detail())
    assert "the fault was not proved" in text
    assert "NOT DISARMED" in text


def test_a_step_is_one_row_from_its_sending_to_its_outcome(drill_log):
    drill_log.step("stop keepalived", "sending", host="rke-cp01", command="first")
    drill_log.step("stop keepalived", "sending", host="rke-cp02", command="first")
    drill_log.step("stop keepalived", "failed", host="rke-cp01", command="first", why="rc 1")
    drill_log.step("health before", "done")
    rows = get_table_rows(drill_log.detail())
    assert len(rows) == 4
    assert re.search(r"Z ?rke-cp01 ?stop keepalived ?first ?rc 1 ?failed ?\d+ ms", rows[1])
    assert rows[2].endswith("no outcome recorded")
    assert rows[3].endswith("health before done") or rows[3].endswith("health beforedone")


def test_one_outcome_closes_all_parts_of_a_step(drill_log):
    for command in ("read", "write"):
        drill_log.step("copy the snapshot", "sending", host="rke-cp01", command=command)
    drill_log.step("copy the snapshot", "done", sent=4096)
    _, first, last = get_table_rows(drill_log.detail())
    assert "done" in first
    assert "4096" not in first
    assert "sent: 4096" in last


def test_output_of_a_reset_is_shown_with_its_step(drill_log):
    drill_log.step("reset", "sending", host="rke-cp01", command="reset")
    output = ["level=info a", "<b>level=error</b>"]
    drill_log.step("reset", "failed", host="rke-cp01", command="reset", output=output)
    page = drill_log.detail()
    assert "output, 2 lines" in page
    assert "&lt;b&gt;level=error&lt;/b&gt;" in page


def test_availability_is_a_table_by_connection(drill_log):
    rows = get_table_rows(drill_log.detail(availability=TOTALS))
    assert rows[0].replace(" ", "").startswith("APIthroughtheVIPLongestTotalOutages")
    new, reused, both = (row.replace(" ", "") for row in rows[1:4])
    gap = "0.30s0.50s0.50sto0.80s(no-route,closed)0.50s0.70s"
    assert new == f"anewconnectioneachtime{gap}"
    assert reused == "onepersistentconnection0.00s0.00snone--"
    assert both == f"eitherofthem(decidestheverdict){gap}"
    assert "gaps in sampling: 0.20 s in total, 0.10 s at the longest; 4 connections" in get_text(
        drill_log.detail(availability=TOTALS)
    )


def test_the_picture_cannot_run(drill_log):
    page = drill_log.detail(timeline=SVG)
    assert "<script" not in page
    assert "<svg" not in page
    (source,) = (attributes["src"] for tag, attributes in Structure(page).elements if tag == "img")
    assert source is not None
    kind, _, data = source.partition(",")
    assert kind == "data:image/svg+xml;base64"
    assert base64.b64decode(data).decode() == SVG


@pytest.mark.parametrize("timeline", ["<html><script>", "<svg " + "x" * 300_000, 7, None])
def test_invalid_timeline_is_not_shown(drill_log, timeline):
    page = drill_log.detail(timeline=timeline)
    assert "<img" not in page
    assert "&lt;html" not in page


def test_samples_are_named_with_their_digest(drill_log, ledger):
    ledger.append(
        LineKind.SAMPLE, gate="C.5", file="samples/one-C.5.jsonl", sha256="cd" * 32, totals=TOTALS
    )
    assert f"samples/one-C.5.jsonl, SHA-256 {'cd' * 32}" in get_text(drill_log.detail())


def test_read_only_gate_has_no_steps(ledger, make_record):
    drill_log = DrillLog(ledger, make_record)
    drill_log.step("stop keepalived", "done")
    page = render_drill(make_record("C.1"), list(ledger.lines()))
    assert "<table" not in page
    assert "Ada" not in page


def test_hostile_text_stays_text(drill_log):
    evil = "</td></table><script>alert(1)</script>\x1b[31m\u202e"
    for name in ("why", "command", "host", "seen"):
        drill_log.step(evil, "done", **{name: evil})
    drill_log.armed()
    trouble = {**TOTALS, "trouble": evil, "new": {**ONE_OUTAGE, "gaps": [{"start": evil}]}}
    page = drill_log.detail(availability=trouble, authorization={"name": evil, "scope": [evil]})
    Structure(page)
    assert "<script" not in page
    assert "\x1b" not in page
    assert "\u202e" not in page


def test_the_console_names_the_picture_instead_of_printing_it(drill_log, ledger):
    drill_log.detail(timeline=SVG, availability=TOTALS)
    (run,) = history.group_by_run(ledger.lines())
    output = "\n".join(format_run_lines(run, "C.5"))
    assert "svg" not in output
    assert f"timeline: a picture of {len(SVG)} characters" in output
    assert "availability: 1 outage, longest 0.3 s, 0.5 s in total" in output
