"""A failure names each of the user's frames, and only the console gets their source."""

import re
import sys
from collections import defaultdict
from unittest.mock import Mock

import pytest

from rke2_acceptance.cluster.queries.findings import Finding
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.records.report.cards import Card, CardStatus
from rke2_acceptance.session.checks import tracebacks
from rke2_acceptance.session.checks.assertion_tracing import AssertionTracer
from rke2_acceptance.session.checks.error_messages import format_custom_check_error
from rke2_acceptance.session.outcomes import format_error
from selftests.session.suite import begin


def log_in(_text):
    return 0


def look_up():
    return {"a": "zebra in the line"}["b"]


def require_login():
    assert log_in("zebra as an argument")  # zebra in a comment


def compare_login():
    text = "zebra in a variable"
    assert log_in(text) + log_in(f"zebra in {text}") == 1


def compare_template():
    assert log_in(t"zebra in {log_in('zebra in a field')}") == 1


def compare_entry():
    sessions = defaultdict(int)
    assert sessions["zebra as a key"] + sessions["open"] == 1


def recurse():
    recurse()


@pytest.mark.parametrize("is_gate", [False, True])
@pytest.mark.parametrize(
    "helper", [look_up, require_login, compare_login, compare_template, compare_entry, recurse]
)
def test_a_message_has_each_location_but_no_literal_or_variable(helper, is_gate):
    with pytest.raises((KeyError, AssertionError, RecursionError)) as raised:
        helper()
    finding = format_custom_check_error(raised.value, is_gate=is_gate)
    assert re.search(r"at \S+\.py:\d+(: assert .+)?; called from \S+\.py:\d+\)$", finding)
    assert "zebra" not in finding


def test_a_report_says_what_was_compared_and_the_console_shows_the_whole_line():
    with pytest.raises(AssertionError) as raised:
        compare_entry()
    row = format_custom_check_error(raised.value).details[0]
    assert row.endswith(": assert sessions[...] + sessions['open'] == 1")
    config = Mock(stash=pytest.Stash())
    tracebacks.remember_traceback(config, "key", raised.value)
    (card,) = tracebacks.add_raising_source(
        config, [Card(CardStatus.FAIL, "key", "", rows={"observed": [row]})]
    )
    source = 'assert sessions["zebra as a key"] + sessions["open"] == 1'
    assert card.rows["observed"] == [f"{row.partition(': ')[0]}: {source}"]


def lose_connection():
    raise InconclusiveError(Finding("no response", hint="try again", cause="lost"))


def test_an_error_of_the_suite_inside_a_helper_keeps_its_parts_and_gains_the_locations():
    with pytest.raises(InconclusiveError) as raised:
        lose_connection()
    (finding,) = format_error(raised.value, is_custom=True).findings
    assert (finding.observed, finding.hint, finding.cause) == ("no response", "try again", "lost")
    assert [row.split()[0] for row in finding.details] == ["at", "called"]


@pytest.mark.parametrize("has_debugger", [False, True])
def test_the_tracer_notices_that_a_debugger_has_ended_it(has_debugger):
    tracer = AssertionTracer(__name__)
    previous = sys.gettrace()
    sys.settrace(None)
    with tracer.trace():
        if has_debugger:
            sys.settrace(None)
    sys.settrace(previous)
    assert tracer.was_displaced is has_debugger


PROJECT = {
    "pytest.ini": "[pytest]\npythonpath = . lib\naddopts = -n auto\nmarkers = slow",
    "secrets.py": "raise SystemExit('it hides the standard library')",
    "lib/site_facts.py": "def count(text):\n    return {'a': 'zebra-raising'}['b']",
    "checks/test_a.py": (
        "import pytest, site_facts\n"
        "@pytest.mark.slow\n"
        "def test_count(cluster):\n"
        "    unused = 'zebra-local'\n"
        "    assert site_facts.count('zebra-caller')\n"
    ),
    "checks/test_broken.py": "import site_facts\nsite_facts.count('zebra-import')",
}


@pytest.mark.thorough
def test_a_users_project_is_debugged_with_the_command(tmp_path):
    for name, text in PROJECT.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    options = ["-l", "--tb=long", "--continue-on-collection-errors", "--junitxml=reports/junit.xml"]
    result = begin("checks", "--lab", *options, cwd=tmp_path, is_command=True)()
    assert result.status == 1, result.text
    assert "at lib/site_facts.py:2: return {'a': 'zebra-raising'}['b']" in result.text
    assert "called from checks/test_a.py:5" in result.text
    assert "count('zebra-caller')" in result.text
    assert "ERROR collecting checks/test_broken.py" in result.text
    assert "-l has no effect" in result.text
    assert "zebra-local" not in result.text
    assert "Unknown pytest.mark" not in result.text
    assert 'classname="checks.test_a"' in (tmp_path / "reports/junit.xml").read_text()
    files = [*tmp_path.glob("reports/**/*"), *tmp_path.glob(".pytest_cache/**/*")]
    assert [file for file in files if file.is_file() and b"zebra" in file.read_bytes()] == []
