"""Each error of a new user leads to a command that exists and helps."""

import subprocess
import sys

import pytest

from rke2_acceptance.common.findings.verdicts import Verdict
from selftests.session.suite import environment, suite


@pytest.mark.parametrize("word", ["report", "reset", "helth", "server-1.example"])
def test_an_unknown_command_gets_the_list_of_commands_and_no_guess(command, word):
    status, output, _ = command(word)
    assert status == 4
    assert "The commands are health," in output
    assert "Did you mean" not in output


def test_the_help_says_how_to_name_a_cluster(command):
    _, output, _ = command("--help")
    assert "\n  --lab " in output
    assert "\n  --inventory FILE " in output


@pytest.mark.parametrize("word", [*Verdict, "blocked", "WARN", "STOP", "latch", "LOCK"])
def test_verdicts_and_markers_are_explained(command, word):
    status, output, _ = command(f"explain {word}")
    assert status == 0
    assert output.lower().startswith(word.lower())
    assert "what to do" in output


@pytest.mark.parametrize("line", ["status", "log show"])
def test_an_unknown_option_leads_to_the_help_that_lists_the_options(command, line):
    status, output, _ = command(f"{line} --zzz")
    assert status == 2
    assert f"`rke2-acceptance {line} --help`" in output


@pytest.mark.thorough
def test_a_mistyped_marker_gets_a_suggestion_and_no_advice_to_run_pytest(tmp_path):
    arguments = [sys.executable, "-m", "rke2_acceptance", "--collect-only", "-m", "gate_C"]
    result = subprocess.run(
        arguments, cwd=tmp_path, env=environment(), text=True, capture_output=True, check=False
    )
    assert result.returncode == 4
    assert "Did you mean gate_c? `rke2-acceptance --markers`" in result.stderr
    assert "pytest --markers" not in result.stderr


@pytest.mark.parametrize(("name", "first"), [("upgrade", "check"), ("maintenance", "before")])
def test_an_error_lists_only_the_steps_that_exist(command, name, first):
    assert f"The steps are {first}," in command(f"{name} zzz")[1]


@pytest.mark.thorough
def test_k_matches_the_printed_names_of_health_checks():
    text = suite("--lab", "-m", "health", "-k", "certificate", "--collect-only", "-q").text
    assert text.count("::test_") == 4
