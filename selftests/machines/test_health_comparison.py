"""Tests of the comparison of a discovered cluster's health with the written inventory's."""

import pytest

from machines.health_comparison import KNOWN_DIFFERENCES, LEFT_OUT, list_differences


def build_result(side, failing_node="a", **overrides):
    statuses = {check: pair[side] for check, pair in KNOWN_DIFFERENCES.items()}
    statuses |= {"H1": "PASS", "H11": "FAIL", "H42": "PASS"} | overrides
    return {
        "checks": [
            {"id": check, "status": status}
            for check, status in statuses.items()
            if status not in {LEFT_OUT, None}
        ],
        "left_out": [
            {"check": check, "portion": ""}
            for check, status in statuses.items()
            if status == LEFT_OUT
        ],
        "findings": [{"id": f"H11.disk {failing_node}", "check": "H11", "level": "FAIL"}],
    }


def test_known_differences_and_the_load_of_the_host_are_accepted():
    assert list_differences(build_result(0), build_result(1, H42="WARN")) == []


@pytest.mark.parametrize(
    ("check", "status"),
    [("H1", "WARN"), ("H1", LEFT_OUT), ("H1", None), ("H4", "PASS"), ("H42", "UNKNOWN")],
)
def test_any_other_status_is_reported(check, status):
    (problem,) = list_differences(build_result(0), build_result(1, **{check: status}))
    assert problem.startswith(f"{check} is PASS with the written inventory")


def test_the_same_check_must_fail_on_the_same_node():
    assert list_differences(build_result(0), build_result(1, failing_node="b")) == [
        "only one of the runs reports H11.disk a",
        "only one of the runs reports H11.disk b",
    ]
