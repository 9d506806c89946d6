"""The pages as a browser shows them: hostile text, keyboard, links, phones, and nothing fetched."""

from datetime import UTC, datetime

import pytest

from bench.browser import start_browser
from rke2_acceptance.cluster.queries.runbook_limits import RAISED_LIMITS_FACT
from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.records.applylog.ledger import Ledger
from rke2_acceptance.records.applylog.record import LineKind
from rke2_acceptance.records.applylog.state.history import group_by_run
from rke2_acceptance.records.applylog.state.log_state import LogReader
from rke2_acceptance.records.report.pages import render
from rke2_acceptance.records.report.pages.sections import RunHistory
from selftests.records.applylog.log_builder import NODES, LogBuilder
from selftests.records.report.test_after_done import RAISED, approve
from selftests.records.report.test_edited_runbook import EDGE, declare, pass_gates

pytestmark = pytest.mark.external

AT = datetime(2026, 11, 30, 3, 4, 5, tzinfo=UTC)
IDENTITY = "ab" * 32
PAYLOAD = "document.title='owned'"
ATTACKS = (
    f"<script>{PAYLOAD}</script>",
    f'"><img src=x onerror="{PAYLOAD}">',
    f"'><svg/onload={PAYLOAD}>",
    f"</title></style></script></pre></details><script>{PAYLOAD}</script>",
    f'javascript:{PAYLOAD}//" onmouseover="{PAYLOAD}" autofocus onfocus="{PAYLOAD}" x="',
    f"<iframe srcdoc=\"<script>top.{PAYLOAD}</script>\"></iframe><base href='http://192.0.2.1/'>",
    (
        "<link rel=stylesheet "
        "href=http://192.0.2.1/x.css><style>*{background:url(//192.0.2.1)}</style>"
    ),
    "<form action=http://192.0.2.1><button>STOP</button></form><meta http-equiv=refresh content=0>",
)
EVIL = " ".join(ATTACKS)


@pytest.fixture(scope="module")
def tab():
    with start_browser() as tab:
        yield tab


@pytest.fixture
def hostile(ledger, make_record):
    """Return the directory of a log in which every external value is an injection attempt."""
    ledger.append(
        LineKind.RUN_START,
        **dict.fromkeys(("cluster", "mode", "operator", "command", "commit", "inventory"), EVIL),
        gates=["C.1", EVIL, f"C.3[{EVIL}]"],
        nodes={"control-plane": [EVIL], "worker": [EVIL]},
    )
    ledger.append(LineKind.IDENTITY, identity=IDENTITY, reason=EVIL)
    authorization = {
        "name": EVIL,
        "scope": ["C.6", EVIL],
        "given": EVIL,
        "until": EVIL,
        "operator": EVIL,
    }
    ledger.append(LineKind.AUTHORIZATION, **authorization)
    for state in ("sending", "done"):
        ledger.append(
            LineKind.STEP, gate="C.6", host=EVIL, step=EVIL, state=state, command=EVIL, why=EVIL,
            output=[EVIL], **{EVIL: EVIL},
        )  # fmt: skip
    ledger.append(LineKind.SAMPLE, gate="C.6", target=EVIL, to=EVIL, detail=EVIL)
    ledger.append(LineKind.DEVIATION, gate=EVIL, deviation=EVIL)
    ledger.append(LineKind.LATCH, state=EVIL, by=EVIL, what=EVIL)
    streams = {"stdout": EVIL, "stderr": EVIL, "rc": 1}
    evidence = [
        {"host": EVIL, "command": EVIL, **streams, "cut": [{"stream": "stdout", "file": EVIL}]},
        {"host": EVIL, "request": EVIL, "status": EVIL, "body": EVIL, "refused": EVIL},
        {"host": EVIL, "command": EVIL, "unanswered": EVIL},
    ]
    attestation = {"text": EVIL, "name": EVIL, "at": EVIL}
    picture = (
        f'<svg xmlns="http://www.w3.org/2000/svg" '
        f'onload="{PAYLOAD}"><script>{PAYLOAD}</script></svg>'
    )
    facts = {
        "timeline": picture, "attested": attestation, "authorization": authorization, EVIL: EVIL,
        "availability": {"combined": {"gaps": [{"start": EVIL, "kinds": [EVIL]}]}, "trouble": EVIL},
    }  # fmt: skip
    for key, verdict in (
        ("C.1", Verdict.FAIL),
        (f"C.3[{EVIL}]", Verdict.UNKNOWN),
        ("C.6", Verdict.PASS),
        ("C.6.undo", Verdict.FAIL),
        ("0.3", Verdict.ATTESTED),
        ("C.2", Verdict.BLOCKED),
        (EVIL.replace("[", ""), Verdict.FAIL),
    ):
        for _ in range(2):
            record = make_record(key, verdict, summary=EVIL, facts=facts, evidence=evidence)
            fields = record.to_fields() | dict.fromkeys(
                ("section", "stop", "title", "deviation"), EVIL
            )
            parts = dict.fromkeys(("seen", "where", "right", "look"), EVIL) | {"rows": [EVIL]}
            fields["found"] = {"findings": [parts], "since": EVIL, "consequence": EVIL}
            ledger.append(LineKind.GATE, identity=IDENTITY, **fields)
    other = Ledger.open(ledger.folder.parent, "lab", run=EVIL)
    other.append(LineKind.RUN_START, operator=EVIL, report="x.html")
    return ledger.folder


def test_hostile_text_is_inert_everywhere(tab, hostile):
    pages = [
        render.write_log_page(hostile, LogReader(hostile, "").read(), AT),
        render.write_run_report(hostile, "one", LogReader(hostile, "").read(), AT),
    ]
    for page in pages:
        tab.requested_urls.clear()
        tab.console_messages.clear()
        tab.set_viewport(1280, 900)
        tab.open(page)
        for row in ("details", "[hidden]"):
            tab.evaluate(f"document.querySelectorAll('{row}').forEach(e => e.open = true)")
        tab.evaluate("document.querySelectorAll('a, summary, [tabindex]').forEach(e => e.focus())")
        assert tab.evaluate("document.title") != "owned"
        assert tab.console_messages == []
        requested = [url for url in tab.requested_urls if not url.startswith("data:image/svg+xml;")]
        assert requested == [page.as_uri()]
        assert tab.evaluate("document.body.innerText.includes('<script>')")
        foreign = "iframe, base, link, form, object, embed, style ~ style, body style, [srcdoc]"
        foreign += ", svg:not(.node, .axis)"
        assert tab.evaluate(f"document.querySelectorAll('{foreign}').length") == 0
        assert tab.evaluate("document.scripts.length") == 1
        handlers = """[...document.querySelectorAll('*')].flatMap(e => e.getAttributeNames())
            .filter(name => name.startsWith('on') || name === 'style')"""
        assert tab.evaluate(handlers) == []
        links = "[...document.querySelectorAll('[href], [src]')].map(e => e.href || e.src)"
        for link in tab.evaluate(links):
            assert link.startswith(("file:///", "data:image/svg+xml;")), link


def get_filter_count(tab):
    return str(tab.evaluate("document.getElementById('filter-count').textContent"))


def get_focused_element(tab):
    return str(tab.evaluate("document.activeElement.id || document.activeElement.tagName"))


@pytest.fixture
def page(ledger, make_record):
    ledger.append(LineKind.RUN_START, cluster="lab", mode="lab", operator="anna")
    ledger.append(LineKind.IDENTITY, identity=IDENTITY)
    long = "x" * 300 + " " + "/var/lib/rancher/rke2/server/db/snapshots" * 3
    entry = {"host": "rke-cp01", "command": long, "rc": 0, "stdout": f"{long}\n" * 9}
    for key, verdict in (
        ("B.3", Verdict.FAIL),
        ("C.1", Verdict.PASS),
        ("C.6", Verdict.PASS),
        ("C.6", Verdict.FAIL),
        ("C.6", Verdict.PASS),
        ("0.3", Verdict.ATTESTED),
    ):
        facts = {"attested": {"text": long, "name": "Ada", "at": "2026-11-30T01:00:00Z"}}
        summary = f"{key} is {verdict} {long}"
        record = make_record(key, verdict, summary=summary, facts=facts, evidence=[entry])
        ledger.append(LineKind.GATE, identity=IDENTITY, **record.to_fields())
    return render.write_log_page(ledger.folder, ledger.read(), AT)


def test_everything_is_reached_by_keyboard(tab, page):
    tab.set_viewport(1280, 900)
    tab.open(page)
    for _ in range(40):
        tab.press("Tab")
        if get_focused_element(tab) == "filter-text":
            break
    unfiltered = get_filter_count(tab)
    for letter in "b.3":
        tab.press(letter)
    assert get_filter_count(tab) != unfiltered
    assert get_filter_count(tab).startswith("1 of ")
    order = []
    for _ in range(4):
        tab.press("Tab")
        order.append(get_focused_element(tab))
    assert order == ["filter-phase", "filter-verdict", "filter-open", "filter-clear"]
    tab.press("Enter")
    assert (get_filter_count(tab), get_focused_element(tab)) == (unfiltered, "filter-text")
    for _ in range(3):
        tab.press("Tab")
    tab.press(" ")
    assert get_filter_count(tab) != unfiltered
    tab.press(" ")
    while get_focused_element(tab) != "SUMMARY":
        tab.press("Tab")
    opened = "document.activeElement.parentElement.open"
    before = tab.evaluate(opened)
    tab.press("Enter")
    assert tab.evaluate(opened) is not before
    outline = "getComputedStyle(document.activeElement).outlineStyle"
    assert tab.evaluate(outline) != "none"


def test_a_link_opens_its_row_whatever_was_filtered_away(tab, page):
    tab.set_viewport(1280, 900)
    tab.open("about:blank")
    tab.open(f"{page.as_uri()}#gate-C.1")
    row = "document.getElementById('gate-C.1')"
    assert tab.evaluate(f"{row}.open")
    top = tab.evaluate(f"{row}.getBoundingClientRect().top")
    assert 0 <= top < 300

    tab.open("about:blank")
    tab.open(page)
    tab.evaluate(
        "document.getElementById('filter-text').value = 'B.3';"
        "document.getElementById('filter-text').dispatchEvent(new Event('input'))"
    )
    assert tab.evaluate(f"{row}.hidden")
    tab.evaluate("document.querySelector('a[href=\"#gate-C.1\"]').click()")
    tab.evaluate("new Promise(done => setTimeout(done, 0))")
    assert not tab.evaluate(f"{row}.hidden")
    assert tab.evaluate(f"{row}.open")


def test_search_shows_only_its_matches(tab, page):
    def search(terms):
        tab.evaluate(
            f"document.getElementById('filter-text').value = '{terms}';"
            "document.getElementById('filter-text').dispatchEvent(new Event('input'))"
        )

    def count_visible(selector):
        visible = f"[...document.querySelectorAll('{selector}')].filter(e => e.checkVisibility())"
        return int(tab.evaluate(f"{visible}.length"))

    tab.set_viewport(1280, 900)
    tab.open("about:blank")
    tab.open(page)
    unfiltered = count_visible("section")
    search("C.6 FAIL")
    assert 0 < count_visible("section") < unfiltered
    assert count_visible("#drills ~ [data-older] .row") == 1, (
        "an earlier drill that was found is not left closed"
    )
    search("nothing like it")
    assert count_visible("section") == 0
    assert get_filter_count(tab).startswith("0 of ")
    search("")
    assert count_visible("section") == unfiltered


@pytest.mark.parametrize("width", [320, 390, 768, 1280])
def test_no_page_is_wider_than_its_screen(tab, page, width):
    run = render.write_run_report(page.parent, "one", LogReader(page.parent, "").read(), AT)
    tab.set_viewport(width, 844, phone=width < 800)
    for path in (page, run):
        tab.open(path)
        tab.evaluate("document.querySelectorAll('details').forEach(e => e.open = true)")
        assert tab.evaluate("document.documentElement.scrollWidth") <= width


@pytest.mark.parametrize("is_edited", [False, True])
@pytest.mark.parametrize("failing", [(), ("D2.flows", "G.8")])
def test_the_signed_part_fits_on_the_first_screen(tab, tmp_path, failing, is_edited):
    story = LogBuilder().accept().add(LineKind.RUN_START, nodes=NODES, mode="lab")
    if is_edited:
        pass_gates(declare(story, EDGE, edits=[["C.7", "1"], ["F1.ping", "2"]]), "edge.1", "edge.2")
    story.decide("C.6", **{RAISED_LIMITS_FACT: RAISED})
    for number in range(9):
        story.add(LineKind.NOTE, name="Ada", text=f"decision {number}")
    approve(story)
    for key in failing:
        story.decide(key, "FAIL")
    past = RunHistory(group_by_run(story.lines), {})
    path = tmp_path / "page.html"
    path.write_text(
        render.render_log_page("lab", story.log, past, at=AT, head=story.lines[-1].head)
    )
    tab.set_viewport(1280, 900)
    tab.open(path)
    assert RAISED in tab.evaluate("document.getElementById('approval').innerText")
    assert tab.evaluate("document.getElementById('approval').getBoundingClientRect().bottom") <= 900


@pytest.mark.parametrize("media", ["screen", "print"])
def test_a_rehearsal_is_marked_wherever_the_page_is_scrolled_or_printed(tab, page, media):
    tab.open(page)
    tab.send("Emulation.setEmulatedMedia", media=media)
    pseudo_element = "'::after'" if media == "print" else "null"
    style = f"getComputedStyle(document.querySelector('.rehearsal'), {pseudo_element})"
    try:
        assert tab.evaluate(f"{style}.position") == "fixed"
    finally:
        tab.send("Emulation.setEmulatedMedia", media="")


def test_page_prints_without_its_controls(tab, page):
    tab.set_viewport(1280, 900, dark=True)
    tab.open(page)
    assert tab.print_to_pdf().startswith(b"%PDF-")
    tab.send("Emulation.setEmulatedMedia", media="print")
    style = "getComputedStyle(document.{}).{}"
    try:
        assert tab.evaluate(style.format("getElementById('filter')", "display")) == "none"
        assert tab.evaluate(style.format("body", "backgroundColor")) == "rgb(255, 255, 255)"
        assert tab.evaluate(style.format("body", "color")) == "rgb(0, 0, 0)"
        badge = style.format("querySelector('.badge.PASS')", "backgroundColor")
        assert tab.evaluate(badge) == "rgb(26, 127, 55)"
    finally:
        tab.send("Emulation.setEmulatedMedia", media="")
