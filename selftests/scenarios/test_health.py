"""Whole runs of `-m health`. The single checks are tested in `selftests/operations/health/`."""

import re

import pytest

from rke2_acceptance.cluster.inventory.health_checks import CHECKS
from selftests.operations.health.harness import fault, reply
from selftests.session.suite import log_lines
from selftests.session.test_what_counts import run

pytestmark = pytest.mark.thorough


WORKER = "rke-platform01"


def run_health(reports, *parts, options=()):
    """Run the checks on a lab with these parts of a scenario; return the run and its rows."""
    scenario = {}
    for part in parts:
        for key, rows in part.items():
            scenario.setdefault(key, []).extend(rows)
    result = run(reports, "-m", "health", *options, **scenario)
    return result, {line["gate"]: line for line in log_lines(reports) if line["kind"] == "check"}


def count_cards(result):
    """Count the cards on the terminal, each of which says how to run its checks again."""
    return len(re.findall(r"^\s+re-run\s", result.text, re.MULTILINE))


def test_a_healthy_cluster_passes_twice_without_warnings(tmp_path):
    for _ in range(2):
        result, rows = run_health(tmp_path)
        assert result.status == 0, result.text
        assert set(rows) == {check.id for check in CHECKS}
        assert not [key for key, row in rows.items() if row["facts"].get("results")]
    assert not [line for line in log_lines(tmp_path) if line["kind"] in {"gate", "step"}]


def test_a_bastion_that_is_down_is_never_green_and_is_one_card(tmp_path):
    result, rows = run_health(tmp_path, fault("bastion-down"))
    assert [row["verdict"] for row in rows.values()] == ["UNKNOWN"] * len(CHECKS)
    assert (result.status, count_cards(result)) == (1, 1), result.text


def test_a_dead_node_is_one_card(tmp_path):
    dead = fault("host-down", host=WORKER), fault("node-ready", node=WORKER)
    result, rows = run_health(tmp_path, *dead)
    assert [rows[key]["verdict"] for key in ("H16", "H11", "H7")] == ["FAIL", "UNKNOWN", "PASS"]
    assert (result.status, count_cards(result)) == (1, 1), result.text


def test_a_waiver_in_the_inventory_turns_a_failure_into_a_warning(tmp_path):
    waiver = fault("accepted", check="H1", place="rke-cp*", until="2099-01-01")
    result, rows = run_health(tmp_path, fault("certificates-end"), waiver, options=["--check=H1"])
    assert result.status == 0, result.text
    assert "waived by rehearsal until 2099-01-01" in rows["H1"]["facts"]["remarks"][0]


def test_restarts_are_counted_across_runs(tmp_path):
    def run_with_restarts(times):
        return run_health(tmp_path, fault("unit-restarted", times=times), options=["--check=H13"])

    assert run_with_restarts(7)[0].status == 0
    # The third run sees no new restart, and must still remember those of the second.
    for _ in range(2):
        row = run_with_restarts(47)[1]["H13"]
        assert (row["verdict"], "40 times" in row["summary"]) == ("FAIL", True), row["summary"]


def test_a_verbose_row_calls_a_warning_one_and_leaves_the_advice_to_the_card(tmp_path):
    waiver = fault("accepted", check="H1", place="rke-cp*", until="2099-01-01")
    faults = fault("certificates-end"), waiver, fault("unit-restarted", times=4000)
    result, _ = run_health(tmp_path, *faults, options=["--check=H1,H13", "-v"])
    assert re.findall(r"(?m)^  ([A-Z]+)  (H\d+)  ", result.text) == [
        ("WARN", "H1"),
        ("FAIL", "H13"),
    ]
    assert "\\n" not in result.text


def test_a_missing_command_is_named_with_the_checks_that_need_it(tmp_path):
    missing = reply(WORKER, "^(timedatectl|systemctl)", stderr="sh: 1: ctl: not found", rc=127)
    result, _ = run_health(tmp_path, missing, options=["--check=H12,H13"])
    assert f"UNKNOWN  H12,H13  {WORKER}: a required command is missing: ctl" in result.text
