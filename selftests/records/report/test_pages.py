import re
import stat
from datetime import UTC, datetime
from html.parser import HTMLParser

import pytest

from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.common.messages.text import format_duration
from rke2_acceptance.records.applylog import anchors
from rke2_acceptance.records.applylog.errors import LedgerError
from rke2_acceptance.records.applylog.ledger import Ledger
from rke2_acceptance.records.applylog.record import EMPTY_HEAD, LineKind, LogLine
from rke2_acceptance.records.applylog.state import history
from rke2_acceptance.records.report import run_summary
from rke2_acceptance.records.report.pages import evidence, render
from rke2_acceptance.records.report.pages.evidence import compute_stream_limit
from rke2_acceptance.records.report.pages.templating import (
    compute_csp_hash,
    read_asset,
    render_run_page,
)
from selftests.records.applylog.log_builder import build_log_state

AT = datetime(2026, 11, 30, 3, 4, 5, tzinfo=UTC)
IDENTITY = "ab" * 32
EVIL = "</pre></details><script>alert(1)</script>\x1b[31m\u202e'\"&<img src=x onerror=alert(1)>"
VOID = {"meta", "img", "input", "wbr"}


class Structure(HTMLParser):
    """Checks nesting, and gathers elements and attributes."""

    def __init__(self, page):
        super().__init__(convert_charrefs=True)
        self.open = []
        self.elements = []
        self.text = ""
        self.feed(page)
        assert self.open == []

    def handle_starttag(self, tag, attrs):
        self.elements.append((tag, dict(attrs)))
        if tag not in VOID:
            self.open.append(tag)

    def handle_endtag(self, tag):
        assert self.open.pop() == tag

    def handle_data(self, data):
        self.text += data


def entry(**changes):
    defaults = {
        "host": "rke-cp01",
        "command": "ip addr",
        "rc": 1,
        "stdout": "the stdout",
        "stderr": "the stderr",
        "seconds": 0.1,
    }
    return {**defaults, **changes}


def write(ledger, record):
    ledger.append(LineKind.GATE, identity=IDENTITY, **record.to_fields())


def start(ledger, **fields):
    defaults = {"cluster": "lab", "mode": "lab", "operator": "anna"}
    ledger.append(LineKind.RUN_START, **{**defaults, **fields})
    ledger.append(LineKind.IDENTITY, identity=IDENTITY)


def render_page(ledger, *, run=False):
    path = (
        render.write_run_report(ledger.folder, ledger.run, ledger.read(), AT)
        if run
        else render.write_log_page(ledger.folder, ledger.read(), AT)
    )
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    return path.read_text()


@pytest.mark.parametrize("run", [True, False])
def test_failed_gate_shows_its_stop_and_its_evidence(ledger, make_record, *, run):
    start(ledger)
    record = make_record("C.1", Verdict.FAIL, summary="two members", evidence=[entry()])
    write(ledger, record)

    structure = Structure(render_page(ledger, run=run))

    for part in ("STOP at C.1.", "two members", "the runbook's STOP"):
        assert part in structure.text
    for part in ("$ ip addr", "rc 1", "the stdout", "the stderr", "Validation gate C", "500 ms"):
        assert part in structure.text
    details = [attrs for tag, attrs in structure.elements if tag == "details"]
    assert "open" in next(attrs for attrs in details if attrs.get("class") == "gate FAIL")


@pytest.mark.parametrize("run", [True, False])
def test_a_long_finding_is_on_its_card_and_the_title_names_its_gate(ledger, make_record, *, run):
    finding = "pod " + "rke2-acceptance-20261130t030405z/" * 5 + "probe is not Ready"
    start(ledger)
    write(ledger, make_record("C.1", Verdict.FAIL, summary=finding))

    header, _, body = render_page(ledger, run=run).partition("</h1>")

    assert header.partition("<h1>")[2].split()[:3] == ["STOP", "at", "C.1."]
    assert finding in body.partition("</h2>")[0]


@pytest.mark.parametrize("run", [True, False])
@pytest.mark.parametrize("mode", ["lab", "real"])
def test_only_a_rehearsal_has_a_banner_and_says_so_in_its_title(ledger, make_record, mode, *, run):
    start(ledger, mode=mode)
    write(ledger, make_record("C.1", Verdict.PASS))

    page = render_page(ledger, run=run)

    assert ('<p class="rehearsal"' in page) is (mode == "lab")
    assert ("<title>Rehearsal: " in page) is (mode == "lab")


def test_the_title_names_every_failed_gate_and_leaves_the_findings_to_the_cards(
    ledger, make_record
):
    start(ledger)
    write(ledger, make_record("C.1", Verdict.FAIL, summary="two members"))
    write(ledger, make_record("C.4", Verdict.FAIL, summary="a node is missing"))

    title = render_page(ledger, run=True).partition("<h1>")[2].partition("</h1>")[0]

    assert "STOP at C.1 and C.4." in title
    assert "two members" not in title


def test_the_search_for_a_cause_does_not_displace_the_evidence_of_the_gate(make_record):
    status = {"host": "ops", "command": "cilium status", "stdout": "cilium: 1 error"}
    addresses = {"host": "a", "command": "ip addr", "stdout": "cilium_host"}
    lists = [{"request": f"GET /{number}", "stdout": f"cilium {number}"} for number in range(3)]
    record = make_record(
        "E.2",
        Verdict.FAIL,
        evidence=[status, addresses, *lists],
        facts={"causes": []},
        found={"findings": [{"seen": "`cilium` has 1 error", "where": "a"}]},
    )

    decisive, _, _ = evidence.partition_evidence(record)

    assert decisive[0] == status


@pytest.mark.parametrize("padding", range(8))
def test_json_is_cut_between_its_fields(padding):
    fields = ",".join(['"interface":"ethernet"'] * 20)
    text = f'{fields},"a":"{"x" * padding}10.0.0.1{"x" * padding}",{fields}'

    before, _, after = evidence.find_cited_line({"stdout": text}, ["10.0.0.1"])
    ((_, stream, _),) = evidence.list_streams({"stdout": text}, 300 + padding)

    assert before.startswith('… "interface"')
    assert after.endswith(", …")
    assert stream.partition("\n")[0].endswith(",")


def test_a_gate_counts_once_with_the_verdict_of_its_worst_node(make_record):
    records = [
        make_record("C.1", Verdict.PASS),
        make_record("C.3[rke-cp01]", Verdict.PASS),
        make_record("C.3[rke-cp02]", Verdict.FAIL),
        make_record("C.3[rke-cp03]", Verdict.UNKNOWN),
    ]

    assert run_summary.list_worst_records(records) == [records[2], records[0]]


def test_a_gate_that_was_only_checked_again_is_named_and_not_counted(ledger, make_record):
    start(ledger, gates=["C.1"])
    records = [make_record("B.7", Verdict.PASS), make_record("C.1", Verdict.FAIL)]
    (run,) = history.group_by_run(ledger.read().lines)

    assert run_summary.format_result_counts(records, run) == "1 FAIL; checked again: B.7"


def test_last_result_of_a_request_comes_before_earlier_ones(ledger, make_record):
    start(ledger)
    tries = [entry(stdout=f"try {number}") for number in range(3)]
    other = entry(host="rke-cp02", stdout="asked once")
    write(ledger, make_record("B.3", Verdict.FAIL, evidence=[other, *tries]))

    text = Structure(render_page(ledger, run=True)).text

    positions = [
        text.index(part) for part in ("asked once", "try 2", "2 earlier", "try 0", "try 1")
    ]
    assert positions == sorted(positions)


def test_passed_gate_is_collapsed_and_shows_no_stop(ledger, make_record):
    start(ledger)
    write(ledger, make_record("C.1", evidence=[entry(rc=0)]))

    structure = Structure(render_page(ledger, run=True))

    assert "STOP" not in structure.text
    gate = next(attrs for tag, attrs in structure.elements if attrs.get("class") == "gate PASS")
    assert "open" not in gate


@pytest.mark.parametrize("run", [True, False])
def test_hostile_text_stays_text(ledger, make_record, *, run):
    start(ledger, cluster=EVIL, operator=EVIL, command=EVIL, mode=EVIL, gates=[EVIL])
    ledger.append(LineKind.STEP, **{EVIL: EVIL})
    cut = [{"stream": "stdout", "file": "evidence/../../../etc/passwd", "bytes": 1, "sha256": EVIL}]
    evidence = [
        entry(host=EVIL, command=EVIL, stdout=EVIL, stderr=EVIL, rc=EVIL, cut=cut),
        {"host": EVIL, "request": EVIL, "status": EVIL, "body": EVIL, "refused": EVIL},
    ]
    record = make_record(
        f"B.1[{EVIL}", Verdict.FAIL, summary=EVIL, facts={EVIL: EVIL}, evidence=evidence, stop=EVIL
    )
    write(ledger, record)
    write(ledger, make_record(EVIL, Verdict.UNKNOWN, summary=EVIL))

    page = render_page(ledger, run=run)
    structure = Structure(page)

    tags = {tag for tag, _ in structure.elements}
    assert not tags & {"img", "iframe", "link", "object"}
    assert re.findall("<script>(.*?)</script>", page, re.DOTALL) == ([read_asset("page.js")])
    assert all(not name.startswith("on") for _, attrs in structure.elements for name in attrs)
    assert {attrs["href"] for tag, attrs in structure.elements if tag == "a"} <= {
        attrs["href"]
        for _, attrs in structure.elements
        if str(attrs.get("href", "")).startswith("#")
    }
    assert "\x1b" not in page
    assert "\u202e" not in page


@pytest.mark.parametrize("run", [True, False])
def test_pages_are_self_contained_and_allow_only_our_script(ledger, make_record, *, run):
    start(ledger)
    write(ledger, make_record("B.1"))
    page = render_page(ledger, run=run)

    (policy,) = (
        str(attrs["content"])
        for _, attrs in Structure(page).elements
        if attrs.get("http-equiv") == "Content-Security-Policy"
    )
    allowed = dict(rule.split(" ", 1) for rule in policy.split("; "))
    assert allowed.pop("style-src") == compute_csp_hash(read_asset("style.css"))
    assert allowed.pop("script-src", None) == compute_csp_hash(read_asset("page.js"))
    assert allowed.pop("img-src") == "data:"
    assert allowed.pop("media-src") == "data:"
    assert set(allowed.values()) == {"'none'"}
    assert not re.search(r"url\(|@import|src=", page)


def test_page_contains_an_anchor(ledger, make_record):
    start(ledger)
    write(ledger, make_record("B.1"))
    render_page(ledger)

    assert anchors.verify_log(ledger.folder).matching_anchors == 1


def test_full_stream_is_linked(ledger, make_record):
    start(ledger)
    file = f"evidence/{'ab' * 32}.txt"
    cut = [{"stream": "stdout", "file": file, "bytes": 1, "sha256": "ab" * 32}]
    write(ledger, make_record("B.1", evidence=[entry(cut=cut)]))

    structure = Structure(render_page(ledger))
    links = [str(attrs["href"]) for tag, attrs in structure.elements if tag == "a"]
    assert [link for link in links if not link.startswith("#")] == [file]


@pytest.mark.thorough
@pytest.mark.parametrize("text", ["<&>\n", '{"a":"b"}', "\x00\x1b", "\U0001d538"])
def test_the_largest_run_stays_below_five_megabytes(make_record, text):
    head, lines = EMPTY_HEAD, []
    for number in range(50):
        evidence = [entry(stdout=text * (64_000 // len(text))) for _ in range(2)]
        record = make_record(f"X.{number}", Verdict.FAIL, evidence=evidence)
        line = LogLine.from_previous(
            head, at=AT, run="one", kind=LineKind.GATE, fields=record.to_fields()
        )
        lines.append(line)
        head = line.head

    log, records = build_log_state(lines), history.LoggedRun("one", lines).records
    page = render_run_page(
        "one",
        log,
        records,
        run_summary.build_run_cards(records, log, selected_count=50),
        at=AT,
        head=head,
    )

    assert 1_000_000 < len(page.encode()) < 5_000_000
    assert "characters more in the apply log" in page


@pytest.mark.parametrize("budget", [0, 10, 100, 1000, 10_000])
def test_the_cap_keeps_all_streams_within_the_budget(budget, make_record):
    lengths = [0, 5, 50, 500, 5000]
    record = make_record("B.1", evidence=[entry(stdout="x" * n, stderr="") for n in lengths])

    limit = compute_stream_limit([record], budget)

    assert sum(min(limit, length) for length in lengths) <= budget
    assert sum(min(limit + 1, n) for n in lengths) > budget - len(lengths) or limit >= max(lengths)


@pytest.mark.parametrize(
    ("seconds", "expected"),
    [
        (0, "0 ms"),
        (0.0123, "12 ms"),
        (1.25, "1.2 s"),
        (59.94, "59.9 s"),
        (61, "1 min 01 s"),
        (33_125, "9 h 12 min"),
    ],
)
def test_durations(seconds, expected):
    assert format_duration(seconds) == expected


def test_a_killed_runs_report_is_made_from_the_log(ledger, make_record):
    start(ledger, report="20261130T030405Z-gate_b.html", gates=["B.1", "B.2"])
    write(ledger, make_record("B.1"))
    other = Ledger.open(ledger.folder.parent, "lab", run="two")
    other.append(LineKind.RUN_START)

    (path,) = render.write_missing_reports(ledger.folder, ledger.read(), AT, current_run="two")

    assert path.name == "20261130T030405Z-gate_b.html"
    structure = Structure(path.read_text())
    assert "This run had not finished" in structure.text
    assert "1 gate not reached" in structure.text
    assert render.write_missing_reports(ledger.folder, ledger.read(), AT, current_run="two") == []


def test_a_report_that_was_cut_off_is_made_again(ledger):
    start(ledger, report="report.html")
    (ledger.folder / "report.html").write_text("<html><head>")

    assert (
        len(render.write_missing_reports(ledger.folder, ledger.read(), AT, current_run="two")) == 1
    )


@pytest.mark.parametrize(
    "name", ["../../x.html", "/tmp/x.html", "apply-log.html", "x.txt", ".x.html", 7, None]
)
def test_a_report_cannot_be_written_elsewhere(ledger, name):
    start(ledger, report=name)

    (run,) = history.group_by_run(ledger.lines())
    assert render.get_report_name(run) == "one.html"


def test_an_ended_run_needs_no_second_report(ledger):
    start(ledger)
    ledger.append(LineKind.RUN_END)

    assert render.write_missing_reports(ledger.folder, ledger.read(), AT, current_run="two") == []


def test_nothing_to_render_is_a_clear_error(ledger):
    with pytest.raises(LedgerError, match="no log to render"):
        render.write_log_page(ledger.folder, ledger.read(), AT)
    with pytest.raises(LedgerError, match="no run 'three'"):
        render.write_run_report(ledger.folder, "three", ledger.read(), AT)
