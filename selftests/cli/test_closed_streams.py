"""A caller may close the standard streams, and still gets the exit status of the result."""

import subprocess
import sys

import pytest

from selftests.session.suite import ROOT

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
