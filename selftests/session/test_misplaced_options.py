"""An option that does not apply to a run is refused, and the error says where it applies."""

import pytest

from selftests.session.suite import WETOPI, suite

pytestmark = pytest.mark.thorough


def plan(tmp_path, *arguments, **environment):
    return suite(
        f"--inventory={WETOPI}", f"--reports={tmp_path}", "--plan", *arguments, **environment
    )


@pytest.mark.parametrize(
    ("arguments", "error"),
    [
        (["--gate=F2.class", "--fail-on=warning"], "--fail-on applies only to `health`, `network`"),
        (["tests/phase_c", "--wait=1m"], "--wait applies only to `health`"),
        (["-k", "C.1", "--fail-on=warning"], "so it selects no gate"),
        (["--adopt=b=Ada: ticket 1", "--check=H7"], "--check applies only to `health`"),
        (["--gate=C.1", "-m", "network"], "--gate applies only to the runbook's gates"),
        (["--gate=C.1", "--rollback"], "--rollback applies only to `restore`"),
    ],
)
def test_a_misplaced_option_is_a_usage_error(tmp_path, arguments, error):
    result = plan(tmp_path, *arguments)
    assert result.status == 4, result.text
    assert error in result.text


def test_a_default_in_the_environment_is_ignored(tmp_path):
    result = plan(tmp_path, "--gate=C.1", PYTEST_ADDOPTS="--save-to=saved")
    assert result.status == 0, result.text
    assert "applies only" not in result.text


def test_the_health_checks_can_still_be_selected_by_their_path(tmp_path):
    result = plan(tmp_path, "tests/health", "--check=H7")
    assert result.status == 0, result.text


def test_custom_checks_do_not_pass_in_place_of_a_gate(tmp_path):
    checks = tmp_path / "test_mine.py"
    checks.write_text("def test_name(cluster):\n    assert cluster.name\n")
    options = ("--lab", f"--reports={tmp_path}", "--fail-on=warning", str(checks))
    result = suite(*options, "--gate=C.1")
    assert result.status == 4, result.text
    assert "--fail-on applies only to" in result.text
    assert suite(*options).status == 0


def test_the_lab_takes_an_inventory_only_as_the_one_to_simulate(tmp_path):
    options = ("--lab", f"--reports={tmp_path}", "--plan", "-m", "health")
    inventory = "inventories/examples/split-roles.yaml"
    result = suite(*options, f"--inventory={inventory}")
    assert result.status == 4, result.text
    assert "pass --lab-inventory=FILE" in result.text
    assert suite(*options, f"--lab-inventory={inventory}").status == 0
