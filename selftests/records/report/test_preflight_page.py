"""The report of a preflight names every failure, and has the hosts and the paths."""

import pytest

from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.records.report import preflight, run_summary
from rke2_acceptance.records.report.pages.templating import render_run_page
from selftests.records.report.test_pages import AT, EVIL, Structure, start, write


def build_path(target, status, **changes):
    defaults = {
        "sources": ["a"],
        "address": "192.0.2.1",
        "protocol": "TCP",
        "port": 9345,
        "purpose": "RKE2's supervisor",
        "required": True,
    }
    return defaults | {"target": target, "status": status} | changes


FACTS = {
    "hosts": ["a", "a-2", "b", "c"],
    "results": [
        {"code": "preflight.token", "subject": "a", "message": "a: its token is wrong"},
        {
            "code": "preflight.port-blocked",
            "subject": "a",
            "message": "TCP 9345 is blocked to a and 1 more",
        },
    ],
    "path_results": [
        build_path("a-2", "open"),
        build_path("c", "open"),
        build_path("c", "not tested", port=8472),
        build_path("c", "blocked", port=10250, required=False),
        build_path("b", "blocked", reason=EVIL),
    ],
}


@pytest.fixture
def record(make_record):
    return make_record("preflight", Verdict.FAIL, facts=FACTS)


def test_a_host_passes_only_if_no_finding_and_no_blocked_path_concerns_it(record):
    rows = [(row.name, row.status) for row in preflight.list_hosts(record)]
    assert rows == [("a", "FAIL"), ("b", "FAIL"), ("c", "WARN"), ("a-2", "PASS")]


def test_the_row_of_a_host_has_the_text_of_its_warning(make_record):
    warning = {"code": "preflight.swap", "level": "WARN", "subject": "a", "message": "swap is on"}
    record = make_record("preflight", facts={"hosts": ["a"], "results": [warning]})
    (row,) = preflight.list_hosts(record)
    assert "swap is on" in row.warnings[0]


def test_no_host_of_an_interrupted_preflight_passes(make_record):
    record = make_record("preflight", Verdict.UNKNOWN, facts={"hosts": ["a"]})
    assert [row.status for row in preflight.list_hosts(record)] == ["UNKNOWN"]


def test_paths_with_the_same_result_share_a_row_and_the_worst_come_first(record):
    rows = [(row.status, row.result, list(row.targets)) for row in preflight.list_paths(record)]
    assert rows == [
        ("FAIL", "blocked", ["b"]),
        ("WARN", "blocked", ["c"]),
        ("none", "not tested", ["c"]),
        ("PASS", "open", ["a-2", "c"]),
    ]


def test_the_page_has_both_tables_and_every_failure_in_its_title(ledger, record):
    start(ledger)
    write(ledger, record)
    log = ledger.read()
    cards = run_summary.build_run_cards([record], log, selected_count=1)

    page = render_run_page(ledger.run, log, [record], cards, at=AT, head=ledger.head)

    title = page.partition("<h1>")[2].partition("</h1>")[0]
    assert "2 problems: preflight.token, preflight.port-blocked" in " ".join(title.split())
    assert page.count('<table class="steps preflight">') == 2
    assert "onerror" not in str(Structure(page).elements)
