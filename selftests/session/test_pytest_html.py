"""A gate run's report is pytest-html's page: users can extend it, and it works as an attachment."""

import base64
import re
import shutil
import stat

import pytest

from bench.browser import start_browser
from rke2_acceptance.procedures.gates import Phase, get_gate
from rke2_acceptance.records.applylog import anchors
from selftests.passed import pass_all_before, pass_also
from selftests.records.report.page_checks import list_dead_links, list_visible_markup
from selftests.session.suite import log_lines, suite
from selftests.session.test_report import HOSTILE_SCENARIO, read_report, run_with_plugin

SECRET = "hunter2hunter2"
USER_PLUGIN = f"""
import pytest
import pytest_html

LEAK = " password={SECRET} "

@pytest.fixture(autouse=True)
def attach(extras, metadata):
    metadata["Added late"] = "<i>late value</i>" + LEAK
    extras.append(pytest_html.extras.html("<p class='mine' style='order: 7'>my extra" + LEAK))
    extras.append(pytest_html.extras.text("my text" + LEAK, name="my attachment"))

def pytest_html_report_title(report):
    report.title = "my title" + LEAK

def pytest_html_results_summary(prefix, summary, postfix):
    prefix.append("<p>my prefix" + LEAK + "</p>")
    summary.append("<p>my summary" + LEAK + "</p>")
    postfix.append("<p>my postfix" + LEAK + "</p>")

def pytest_html_results_table_header(cells):
    cells.insert(2, "<th>my column</th>")

def pytest_html_results_table_row(cells):
    cells.insert(2, "<td>my cell" + LEAK + "</td>")

def pytest_html_results_table_html(data):
    data.append("my log" + LEAK)
"""
INTERRUPT_PLUGIN = """
from rke2_acceptance.session.marks import get_gate

def pytest_runtest_call(item):
    if get_gate(item).id == "B.3":
        raise KeyboardInterrupt
"""


@pytest.fixture(scope="module")
def tab():
    with start_browser() as tab:
        yield tab


def show(tab, page, *, scripts=True, width=1400):
    """Open the page, and return the text that is visible without a click."""
    tab.send("Emulation.setScriptExecutionDisabled", value=not scripts)
    tab.set_viewport(width, 900)
    tab.open("about:blank")
    tab.console_messages.clear()
    tab.requested_urls.clear()
    tab.open(page)
    return " ".join(tab.evaluate("document.body.innerText").split())


def find_report(reports):
    (path,) = reports.glob("lab/2*.html")
    return path


@pytest.fixture(scope="module")
def extended(tmp_path_factory):
    """Return a report that a user has extended in every way, and in which a host sends markup."""
    reports = pass_all_before(tmp_path_factory.mktemp("extended"), Phase.B)
    (reports / "hostile.yaml").write_text(HOSTILE_SCENARIO)
    (reports / "mine.css").write_text("h1 { color: rgb(1, 2, 3); }")
    run_with_plugin(
        reports,
        USER_PLUGIN,
        "--gate=B.1,B.2",
        f"--reports={reports}",
        f"--scenario={reports}/hostile.yaml",
        f"--css={reports}/mine.css",
        *("--metadata", "Ticket", "OPS-17"),
        *("--metadata", "api_token", SECRET),
    )
    return find_report(reports)


@pytest.fixture(scope="module")
def green(tmp_path_factory):
    reports = pass_all_before(tmp_path_factory.mktemp("green"), Phase.C)
    options = ("--operator=on-call", "--authorize=lead", "-m", "gate_c", "-k", "not C.6")
    result = suite("--lab", f"--reports={reports}", *options)
    assert result.status == 0, result.text
    return find_report(reports)


@pytest.fixture(scope="module")
def red(tmp_path_factory):
    reports = pass_all_before(tmp_path_factory.mktemp("red"), Phase.C)
    suite("--lab", f"--reports={reports}", "-m", "gate_c", "--scenario=c-two-holders")
    return find_report(reports)


@pytest.fixture(scope="module")
def frozen(tmp_path_factory):
    reports = pass_all_before(tmp_path_factory.mktemp("frozen"), Phase.F6)
    scenario = "--scenario=restore/reset-dies-at-its-end"
    suite("--lab", f"--reports={reports}", "-m", "destructive", "--authorize=lead", scenario)
    return find_report(reports)


@pytest.mark.external
def test_everything_that_a_user_adds_is_shown(tab, extended):
    text = show(tab, extended)

    for name in ("title", "prefix", "summary", "postfix", "column", "cell", "extra", "log"):
        assert f"my {name}" in text
    assert "my attachment" in text
    assert "Ticket OPS-17" in text
    style = "getComputedStyle(document.querySelector('{}')).{}"
    assert tab.evaluate(style.format("header h1", "color")) == "rgb(1, 2, 3)"
    assert tab.evaluate(style.format(".mine", "order")) == "7"
    assert tab.evaluate("document.querySelectorAll('.results-table-row').length") == 2
    assert list_dead_links(tab, extended) == []


@pytest.mark.external
@pytest.mark.parametrize("scripts", [True, False])
def test_markup_from_a_host_or_in_metadata_stays_text(tab, extended, scripts):
    text = show(tab, extended, scripts=scripts)

    assert "<script>document.title" in text
    assert "<i>late value</i>" in text
    assert tab.evaluate("document.querySelectorAll('[onerror], [onload]').length") == 0
    assert tab.console_messages == []


@pytest.mark.thorough
def test_secrets_in_what_a_user_adds_are_redacted(extended):
    page = extended.read_text()
    encoded = re.findall(r"data:text/plain;charset=utf-8;base64,([\w+/=]+)", page)
    attachments = "".join(base64.b64decode(text).decode() for text in encoded)

    assert "my text" in attachments
    assert SECRET not in page + attachments


@pytest.mark.thorough
def test_programs_can_read_the_verdicts(extended):
    rows = [row for rows in read_report(extended).tests.values() for row in rows]

    assert [(row["testId"], row["node"], row["verdict"], row["result"]) for row in rows] == [
        ("B.1", "", "PASS", "Passed"),
        ("B.2", "", "UNKNOWN", "Failed"),
    ]


# Returns the lines into which the browser has wrapped the first id of the table.
LINES_OF_THE_ID = """(() => {
  const lines = new Map();
  for (const node of document.querySelector("#results-table .col-testId").childNodes) {
    for (let index = 0; index < node.textContent.length; index += 1) {
      const range = new Range();
      range.setStart(node, index);
      range.setEnd(node, index + 1);
      const top = range.getBoundingClientRect().top;
      lines.set(top, (lines.get(top) ?? "") + node.textContent[index]);
    }
  }
  return [...lines.values()];
})()"""


@pytest.mark.external
def test_the_id_of_a_custom_check_wraps_between_its_words(tab, tmp_path):
    name = "test_configuration_is_readable_only_by_the_administrator"
    source = f"def {name}(cluster):\n    assert not cluster.nodes\n"
    (tmp_path / "test_baseline.py").write_text(source)
    suite("--lab", f"--reports={tmp_path}", "test_baseline.py", cwd=tmp_path)
    report = find_report(tmp_path)

    ((row,),) = read_report(report).tests.values()
    assert row["testId"] == f"test_baseline.py::{name}"
    for width in (1280, 400):
        show(tab, report, width=width)
        first_drawing = tab.evaluate(LINES_OF_THE_ID)
        tab.evaluate("document.querySelector('.sortable').click()")
        for lines in (first_drawing, tab.evaluate(LINES_OF_THE_ID)):
            assert "".join(lines) == row["testId"]
            assert 1 < len(lines) <= 5
            assert all(line.endswith(("_", "::")) for line in lines[:-1]), lines


@pytest.mark.thorough
def test_the_report_alone_exposes_a_truncated_log(extended, tmp_path):
    lines = extended.with_name("apply-log.jsonl").read_bytes().splitlines(keepends=True)
    (tmp_path / "apply-log.jsonl").write_bytes(b"".join(lines[:-2]))
    shutil.copy(extended, tmp_path)

    problems = anchors.verify_log(tmp_path).problems

    assert f"{extended.name} records line {len(lines)}, the log was truncated" in str(problems)


@pytest.mark.external
@pytest.mark.parametrize("scripts", [True, False])
def test_an_attachment_needs_no_click(tab, green, scripts):
    text = show(tab, green, scripts=scripts)

    lines = log_lines(green.parents[1])
    (start,) = (line for line in lines if line["kind"] == "run-start")
    for expected in ("Cluster lab", start["at"][:10], "operator on-call", "lead authorizes C.5"):
        assert expected in text
    for gate in ("C.1", "C.2", "C.4", "C.5"):
        assert text.count(get_gate(gate).title) == 1
    assert "rke-cp01: 10.72.0.20/23 on eth0" in text


@pytest.mark.external
@pytest.mark.parametrize("run", ["green", "red", "frozen"])
def test_pages_show_no_markup_have_no_dead_link_and_fit_a_phone(tab, request, run):
    report = request.getfixturevalue(run)
    for page in (report, report.with_name("apply-log.html")):
        for scripts in (True, False):
            show(tab, page, scripts=scripts, width=390)
            tab.evaluate("document.getElementById('show_all_details')?.click()")
            tab.evaluate("document.querySelectorAll('details').forEach(e => e.open = true)")

            assert list_visible_markup(tab) == []
            assert list_dead_links(tab, page) == []
            assert tab.evaluate("document.documentElement.scrollWidth") <= 390
            assert tab.console_messages == []
            fetched = [url for url in tab.requested_urls if not url.startswith("data:")]
            assert fetched == [page.as_uri()]


@pytest.mark.external
@pytest.mark.parametrize("width", [1280, 400])
def test_the_first_screen_shows_a_gate(tab, green, red, width):
    top = "document.querySelector('.gate-links a, .results-table-row').getBoundingClientRect().top"
    for report in (green, red):
        show(tab, report, width=width)

        assert tab.evaluate(top) < 640


@pytest.mark.external
def test_the_title_and_the_table_count_the_same_gates(tab, green):
    text = show(tab, green)

    count = re.search(r"(\d+) of \d+ gates PASS", text)[1]
    assert f"Gates {count} PASS; a gate that runs on several nodes has a row for each" in text


@pytest.mark.external
def test_a_link_expands_a_row_that_was_filtered_out(tab, red):
    show(tab, f"{red.as_uri()}?visible=failed#gate-C.1")

    evidence = "document.getElementById('gate-C.1').closest('tbody').querySelector('.extraHTML')"
    assert tab.evaluate(f"{evidence}.checkVisibility()")
    assert "member list" in tab.evaluate(f"{evidence}.textContent")


@pytest.mark.external
def test_a_failed_gate_shows_its_rollback_and_a_freeze_its_state(tab, red, frozen, tmp_path):
    reports = pass_all_before(tmp_path, Phase.C)
    suite("--lab", f"--reports={reports}", "--gate=C.1", "--scenario=c-member-down")
    assert "Wipe one server at a time" in show(tab, find_report(reports))
    # This card has a repair.
    assert "Wipe one server at a time" not in show(tab, red)

    assert "Escalation and rollback" not in show(tab, frozen)
    card = tab.evaluate("document.querySelector('.card').innerText")
    for expected in ("db/reset-flag: present", "do NOT retry", "do NOT remove", "4. escalate"):
        assert expected in card


@pytest.mark.external
def test_a_drill_that_is_not_due_is_shown_with_its_date(tab, tmp_path):
    pass_also(pass_all_before(tmp_path, Phase.C), "C.5", "C.6")
    suite("--lab", f"--reports={tmp_path}", "-m", "gate_c")

    for scripts in (True, False):
        text = show(tab, find_report(tmp_path), scripts=scripts)
        title = re.escape(get_gate("C.5").title)
        assert re.search(rf"C\.5 NOT DUE (expected )?{title} (observed )?PASS on \d{{4}}-", text)


@pytest.mark.external
def test_an_interrupted_gate_is_shown_in_a_private_file_elsewhere(tab, tmp_path):
    pass_all_before(tmp_path, Phase.B)
    page = tmp_path / "existing.html"
    page.touch()
    page.chmod(0o644)
    options = ("-m", "gate_b", f"--reports={tmp_path}", f"--html={page}")
    run_with_plugin(tmp_path, INTERRUPT_PLUGIN, *options)

    assert "B.3 UNKNOWN" in show(tab, page)
    assert list_dead_links(tab, page) == []
    assert stat.S_IMODE(page.stat().st_mode) == 0o600


@pytest.mark.thorough
def test_a_missing_style_sheet_is_a_usage_error(tmp_path):
    result = suite("--lab", f"--reports={tmp_path}", "--gate=B.1", "--css=missing.css")

    assert result.status == 4
    assert "--css=missing.css: cannot be read" in result.text


@pytest.mark.thorough
def test_a_plain_assertion_shows_both_values_in_its_row(tmp_path):
    check = tmp_path / "test_mine.py"
    check.write_text("def test_count(cluster):\n    assert len(cluster.control_planes) == 5\n")
    suite("--lab", f"--reports={tmp_path}", check.name, cwd=tmp_path)

    ((row,),) = read_report(find_report(tmp_path)).tests.values()
    (observed,) = (cell for cell in row["resultsTableRow"] if "col-observed" in cell)
    assert "3 == 5" in observed
