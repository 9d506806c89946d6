"""Health is not green under any fault of the lab that breaks a running cluster."""

from datetime import timedelta
from pathlib import Path

import pytest
import yaml

from rke2_acceptance.lab.faults.catalog import FAULTS

CLASSES = yaml.safe_load(Path(__file__).with_name("lab_faults.yaml").read_text())
BREAKING = CLASSES["breaking"]


def test_every_fault_is_classified_exactly_once():
    harmless = [name for group in CLASSES["not_breaking"] for name in group["faults"]]
    assert sorted([*BREAKING, *CLASSES["exceptions"], *harmless]) == sorted(FAULTS)


def test_there_are_at_most_five_exceptions_and_everything_left_out_has_a_reason():
    assert len(CLASSES["exceptions"]) <= 5
    assert all(CLASSES["exceptions"].values())
    assert all(group["reason"] for group in CLASSES["not_breaking"])


@pytest.mark.thorough
@pytest.mark.parametrize("name", BREAKING)
def test_health_is_not_green_under_a_breaking_fault(lab, name):
    """One red check is enough to make health red, so only the responsible check is run."""
    case = BREAKING[name]
    check, background = case["finds"].partition(".")[0], case.get("with", {})
    ago = timedelta(minutes=-20 if case.get("later") else 0)
    if case.keys() & {"with", "later"}:
        assert lab.run(check, background, ago=ago).verdict == "PASS"
    if case.get("after_a_healthy_run"):
        assert lab.run(check, ago=timedelta(hours=1)).verdict == "PASS"

    result = lab.run(check, {"faults": [{name: case.get("parameters")}]}, background, ago=ago)

    assert result.verdict in {"FAIL", "UNKNOWN"}
    assert case["finds"] in {finding.code for finding in result.findings if finding.level != "WARN"}


def test_unreachable_ceph_monitors_are_no_finding_before_the_driver_is_installed(lab):
    assert lab.run("H20", phase="e").findings == []
