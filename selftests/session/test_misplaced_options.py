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
    ],
)
def test_a_misplaced_option_is_a_usage_error(tmp_path, arguments, error):
    result = plan(tmp_path, *arguments)
    assert result.status == 4, result.text
    assert error in result.text


@pytest.mark.parametrize(
    ("option", "command"), [("--rollback", "restore"), ("--backup-file=x", "backup")]
)
def test_an_option_that_a_run_can_ignore_gets_a_warning(tmp_path, option, command):
    result = plan(tmp_path, "--gate=C.1", option)
    assert result.status == 0, result.text
    assert f"is ignored, because it applies only to `{command}`" in result.text


def test_a_default_in_the_environment_gets_no_warning(tmp_path):
    result = plan(tmp_path, "--gate=C.1", PYTEST_ADDOPTS="--save-to=saved")
    assert result.status == 0, result.text
    assert "is ignored" not in result.text


def test_the_health_checks_can_still_be_selected_by_their_path(tmp_path):
    result = plan(tmp_path, "tests/health", "--check=H7")
    assert result.status == 0, result.text


def test_custom_checks_still_run_with_a_warning_about_the_gate(tmp_path):
    checks = tmp_path / "test_mine.py"
    checks.write_text("def test_name(cluster):\n    assert cluster.name\n")
    result = suite("--lab", f"--reports={tmp_path}", "--gate=C.1", "--fail-on=warning", str(checks))
    assert result.status == 0, result.text
    assert "warning: --fail-on applies only to" in result.text
