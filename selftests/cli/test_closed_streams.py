"""A caller may close the standard streams, and still gets the exit status of the result."""

import subprocess
import sys

import pytest

from selftests.session.suite import ROOT, environment

pytestmark = pytest.mark.thorough


@pytest.mark.parametrize(
    ("arguments", "status"),
    [
        ("rke2_acceptance list", 0),
        ("rke2_acceptance no-such-command", 4),
        ("pytest -m gate_c --lab --plan -p no:cacheprovider --reports=$1", 0),
    ],
)
def test_closed_streams_do_not_change_the_exit_status(tmp_path, arguments, status):
    command = ["sh", "-c", f'"$0" -m {arguments} <&- >&- 2>&-', sys.executable, tmp_path]
    assert subprocess.run(command, cwd=ROOT, check=False).returncode == status


def test_the_output_is_utf8_in_an_ascii_locale():
    variables = environment() | {"LC_ALL": "C", "PYTHONUTF8": "0", "PYTHONCOERCECLOCALE": "0"}
    script = "from rke2_acceptance.cli import main; main(); print(chr(0x2026))"
    command = [sys.executable, "-c", script, "--version"]
    assert subprocess.check_output(command, cwd=ROOT, env=variables).decode().endswith("…\n")
