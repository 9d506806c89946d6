"""What a gate's row says that it expected and observed."""

from dataclasses import replace

from rke2_acceptance.inventory.verdicts import Verdict
from rke2_acceptance.queries.findings import Finding
from rke2_acceptance.report.pages.observations import list_expected, list_observed
from rke2_acceptance.report.pages.templating import format_paragraphs
from rke2_acceptance.session.records import serialize_findings


def test_a_failure_shows_both_values(make_record):
    finding = Finding("mode 644", where="worker-1", expected="expected 600", hint="run chmod")
    record = replace(
        make_record("D.4", Verdict.FAIL), title="it is private", found=serialize_findings(finding)
    )

    assert list_expected(record) == ["it is private", "expected 600"]
    assert list_observed(record) == ["worker-1: mode 644"]


def test_a_warning_is_not_hidden_behind_many_facts(make_record):
    facts = {f"fact {number}": number for number in range(9)} | {"remarks": ["a slow disk"]}

    observed = list_observed(make_record("C.1", facts=facts))

    assert observed[:2] == ["warning: a slow disk", "fact 0: 0"]
    assert observed[-1] == "and more in the details"


def test_a_pass_without_facts_names_only_the_hosts_that_responded(make_record):
    evidence = [
        {"host": "server-1", "command": "ask", "rc": 0, "stdout": "ok\n"},
        {"host": "server-2", "command": "ask", "unanswered": "timed out"},
    ]

    observed = list_observed(make_record("B.1", facts={}, evidence=evidence))

    assert observed == ["as expected, in 1 response from server-1", "server-1: ok"]


def test_a_shortened_quotation_is_still_escaped_code():
    paragraph = format_paragraphs([f"it printed `<b>{'long ' * 100}`"])

    assert paragraph.startswith("<p>it printed <code>&lt;b&gt;long")
    assert paragraph.endswith("…</code></p>")
