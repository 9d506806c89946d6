"""A portion that was not checked closes no failure, and a check without any is left out."""

from datetime import UTC, datetime, timedelta

import pytest

from rke2_acceptance.cluster.inventory.access import NOT_CHECKED
from rke2_acceptance.cluster.queries.context import VALUES
from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.records.applylog.health.history import update_open_results
from rke2_acceptance.records.applylog.health.results import LEFT_OUT, WHOLE_CHECK, is_left_out
from rke2_acceptance.records.applylog.record import API_ONLY_FIELD, GateRecord
from rke2_acceptance.records.applylog.state.log_state import LogState
from rke2_acceptance.records.monitoring.result import build_result
from rke2_acceptance.records.monitoring.state import OpenFinding, update_findings
from rke2_acceptance.records.report.health.open_checks import split_checks_by_cluster
from rke2_acceptance.records.report.health.values import get_status
from rke2_acceptance.records.report.run_summary import _format_pass_summary

NOW = datetime(2026, 12, 1, tzinfo=UTC)
REFUSED = f"{NOT_CHECKED}a proxy does not forward /readyz"
MEASURED = {VALUES: [{"name": "api_server_ready", "value": 1}]}
FACTS = {
    "full": {API_ONLY_FIELD: True},
    "partial": {API_ONLY_FIELD: True, LEFT_OUT: {"readiness": REFUSED}},
    "gone": {API_ONLY_FIELD: True, LEFT_OUT: {"readiness": "this cluster has no such part"}},
    "ssh": {},
}


def build_record(facts, verdict="PASS", check="H35", minutes=0):
    started = NOW + timedelta(minutes=minutes)
    return GateRecord(check, None, Verdict(verdict), "", started, 1.0, facts=facts)


@pytest.mark.parametrize(
    ("runs", "shown"),
    [
        ("FAIL/full PASS/partial", 0),
        ("FAIL/ssh PASS/partial PASS/partial", 0),
        ("FAIL/full FAIL/partial PASS/partial", 0),
        ("FAIL/full UNKNOWN/full PASS/partial", 0),
        ("UNKNOWN/ssh PASS/partial", 0),
        ("UNKNOWN/full PASS/partial", 1),
        ("FAIL/partial PASS/partial", 1),
        ("FAIL/full PASS/gone", 1),
        ("FAIL/full PASS/full PASS/partial", 2),
        ("FAIL/full PASS/partial PASS/full", 2),
    ],
)
def test_status_shows_a_failure_until_a_run_has_checked_as_much(runs, shown):
    log = LogState()
    records = []
    for index, run in enumerate(runs.split()):
        verdict, scope = run.split("/")
        records.append(build_record(FACTS[scope], verdict, minutes=index))
        log.checks["H35"] = records[-1]
        log.open_checks["H35"] = update_open_results(log.open_checks.get("H35", []), records[-1])
    assert split_checks_by_cluster(log) == ([records[shown]], [])


@pytest.mark.parametrize(
    ("record", "status"),
    [
        (build_record(FACTS["partial"]), "LEFT OUT"),
        (build_record(FACTS["gone"]), "LEFT OUT"),
        (build_record(FACTS["partial"] | MEASURED), "PASS"),
        (build_record(FACTS["full"]), "PASS"),
        (build_record(FACTS["partial"], check="H37"), "PASS"),
        (build_record(FACTS["partial"], "UNKNOWN"), "UNKNOWN"),
        (build_record(FACTS["partial"], check="before.health"), "PASS"),
        (build_record({LEFT_OUT: {WHOLE_CHECK: REFUSED}}, check="before.health"), "LEFT OUT"),
    ],
)
def test_a_pass_that_measured_nothing_is_left_out(record, status):
    assert get_status(record) == status


@pytest.mark.parametrize(
    ("other", "expected"),
    [
        (None, "Nothing was measured. Not checked: H35."),
        (build_record(MEASURED, check="H16"), "1 of 1 check PASS in 1 s. Not checked: H35."),
        (
            build_record(FACTS["partial"], check="before.health"),
            "1 of 1 check PASS in 1 s. Not checked: H35, readiness.",
        ),
    ],
)
def test_the_last_line_counts_only_what_was_measured(other, expected):
    records = list(filter(None, [build_record(FACTS["partial"]), other]))
    verdicts = [record.verdict for record in records]
    assert _format_pass_summary(records, verdicts, "check", NOW) == expected


@pytest.mark.parametrize(("unreached", "stays_open"), [([], True), (["readiness"], False)])
def test_monitoring_lists_such_a_check_as_left_out(unreached, stays_open):
    record = build_record(FACTS["partial"])
    assert is_left_out(record)
    result = build_result({"H35": record}, cluster="a", exit_code=0, started=NOW)
    assert result.checks == []
    assert [entry.portion for entry in result.left_out] == [WHOLE_CHECK, "readiness"]
    earlier = OpenFinding("H35", "H35.down", "a", "FAIL", "", unreached=frozenset(unreached))
    assert bool(update_findings({"a": earlier}, result)) is stays_open
