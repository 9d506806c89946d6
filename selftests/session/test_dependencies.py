"""pytest-dependency holds back gates and custom checks, within a run and across runs.

These are known traps of the plugins:
- Tests that are selected without their prerequisites are all skipped, and pytest exits 0
  (pytest-dev/pytest#11224, RKrahl/pytest-dependency#54 and #65).
- If a name is used twice, the last result wins (RKrahl/pytest-dependency#89).
- With pytest-dependency off, the dependents of a failed test run (its issues #30 and #68).
- A name in several modules confuses the sorting (pytest-dev/pytest-order#71 and #105).
"""

import pytest

from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.procedures.gates import Phase, get_gate
from rke2_acceptance.records.applylog.ledger import Ledger
from selftests.advice.commands import commands_in
from selftests.passed import RUN, pass_all_before, write
from selftests.session.suite import log_lines, suite, verdicts
from selftests.session.test_barriers import OTHER, bind, restore
from selftests.session.test_runs import lab
from selftests.session.test_what_counts import record_failure

pytestmark = pytest.mark.thorough

WITHOUT_THE_SUITES_CHECK = """
from rke2_acceptance.session.marks import get_gate
from rke2_acceptance.session.order import admission

admission.find_blocking_reason = lambda *args, **kwargs: None

def pytest_runtest_call(item):
    assert get_gate(item).id != "B.4", "the ping is lost"
"""
WITHOUT_PYTEST_DEPENDENCY = """
import pytest_dependency

pytest_dependency.DependencyManager.checkDepend = lambda *args: None
"""
CHECKS = """
import pytest

@pytest.mark.dependency(depends=["C.3"], scope="session")
def test_every_node():
    assert True

@pytest.mark.dependency(depends=["C.3[rke-cp01]"], scope="session")
def test_first_node():
    assert True
"""
OWN_NAME = """
import pytest

@pytest.mark.dependency(name="{name}")
def test_first():
    assert {passes}

@pytest.mark.dependency(depends=["{name}"], scope="session")
def test_second():
    assert True
"""


@pytest.fixture
def reports(tmp_path):
    """Return a reports directory in which phase B has passed."""
    return pass_all_before(tmp_path / "reports", Phase.C)


@pytest.fixture
def checks(tmp_path):
    """Return a file of custom checks that depend on C.3."""
    path = tmp_path / "test_mine.py"
    path.write_text(CHECKS)
    return path


def check_verdicts(reports):
    """Return the latest verdicts of the two custom checks."""
    return [line["verdict"] for line in log_lines(reports) if line["kind"] == "check"][-2:]


def test_pytest_dependency_alone_holds_back_a_gate(reports, with_plugin):
    options = ("--lab", f"--reports={reports}")
    for selection in ("--gate=B.4,C.1", "--gate=C.1"):
        result = with_plugin(WITHOUT_THE_SUITES_CHECK, *options, selection)
        assert (result.status, verdicts(reports)) == (1, {"B.4": "FAIL", "C.1": "BLOCKED"})

    # Nothing else held it back: without the plugin as well, the gate runs.
    with_plugin(WITHOUT_THE_SUITES_CHECK + WITHOUT_PYTEST_DEPENDENCY, *options, "--gate=B.4,C.1")
    assert verdicts(reports) == {"B.4": "FAIL", "C.1": "PASS"}


def test_a_check_runs_once_the_advised_command_has_passed_its_gate(reports, checks):
    blocked = lab(reports, str(checks), "--allow-skips")
    assert (blocked.status, check_verdicts(reports)) == (1, ["BLOCKED", "BLOCKED"])
    assert "waits for C.3 x 3 (not run yet)" in blocked.text
    (advised,) = commands_in(blocked.screen)
    assert suite(*advised.arguments).status == 0
    assert lab(reports, str(checks)).status == 0


def test_a_bare_id_means_every_node(reports, checks):
    assert lab(reports, str(checks), "--with-prerequisites").status == 0
    ledger = Ledger.open(reports, "lab", run=RUN)
    write(ledger, [get_gate("C.3")], {"control-plane": ["rke-cp02"]}, Verdict.FAIL)
    assert lab(reports, str(checks)).status == 1
    assert check_verdicts(reports) == ["BLOCKED", "PASS"]


def test_a_failure_in_this_run_overrides_the_log(reports, checks):
    pass_all_before(reports, Phase.F6)
    result = lab(reports, str(checks), "--gate=C.3", "--scenario=lab/scenarios/c-two-holders.yaml")
    assert (result.status, check_verdicts(reports)) == (1, ["BLOCKED", "BLOCKED"])


def test_a_pass_that_no_longer_counts_holds_back_a_check(reports, checks):
    record_failure(pass_all_before(reports, Phase.F6), "B.3")
    assert "it needs B.3" in lab(reports, str(checks)).text
    ledger = Ledger.open(reports, "lab", run=RUN)
    bind(ledger, OTHER)
    write(ledger, [get_gate("C.3")])
    assert "another cluster runs here now" in lab(reports, str(checks)).text
    assert check_verdicts(reports) == ["BLOCKED", "BLOCKED"]


def test_after_the_restore_a_checks_gates_run_again(reports, checks):
    restore(Ledger.open(pass_all_before(reports, Phase.F6), "lab", run=RUN))
    result = lab(reports, str(checks))
    assert result.status == 0, result.text
    assert {"B.1", "C.3[rke-cp03]"} <= verdicts(reports).keys()


def test_a_mistyped_node_is_named(reports, checks):
    checks.write_text(CHECKS.replace('"C.3"', '"C.3[cp9]"'))
    assert "C.3[cp9] never runs: it has no such node" in lab(reports, str(checks)).text


def test_one_advised_command_catches_up_on_several_phases(tmp_path):
    (advised,) = commands_in(lab(tmp_path, "-m", "gate_c").screen)
    assert suite(*advised.arguments).status == 0
    assert verdicts(tmp_path)["C.8"] == "PASS"


@pytest.mark.parametrize("name", ["B.1", "C.3", "C.3[staging]"])
def test_a_name_that_a_test_declares_is_not_taken_for_a_gate(tmp_path, checks, name):
    checks.write_text(OWN_NAME.format(name=name, passes=True))
    result = lab(tmp_path, str(checks))
    assert (result.status, check_verdicts(tmp_path)) == (0, ["PASS", "PASS"]), result.text
    assert verdicts(tmp_path) == {}


@pytest.mark.parametrize("selection", [(), ("-k", "not test_first")], ids=["fails", "deselected"])
def test_a_gate_does_not_stand_in_for_a_test_of_the_same_name(reports, checks, selection):
    checks.write_text(OWN_NAME.format(name="B.4", passes=False))
    result = lab(reports, str(checks), "--gate=B.4,C.1", *selection)
    assert verdicts(reports) == {"B.4": "PASS", "C.1": "PASS"}, result.text
    assert (result.status, check_verdicts(reports)[-1]) == (1, "UNKNOWN")


def test_a_test_does_not_stand_in_for_a_gate_of_the_same_name(reports, checks, with_plugin):
    checks.write_text(OWN_NAME.format(name="B.4", passes=True))
    plugin = WITHOUT_THE_SUITES_CHECK.replace("assert ", "assert not get_gate(item) or ")
    with_plugin(plugin, "--lab", f"--reports={reports}", str(checks), "--gate=B.4,C.1")
    assert verdicts(reports) == {"B.4": "FAIL", "C.1": "BLOCKED"}
    assert check_verdicts(reports) == ["PASS", "PASS"]
