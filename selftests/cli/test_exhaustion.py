"""A lack of memory, or of space for the output, gives one sentence and a failing status."""

import subprocess
import sys

import pytest

from rke2_acceptance import cli
from rke2_acceptance.cli import dispatch
from selftests.session.suite import environment


@pytest.mark.parametrize("error", [MemoryError(), RuntimeError("can't start new thread")])
def test_a_lack_of_memory_is_one_sentence(error, monkeypatch, capsys):
    def fail():
        raise error

    monkeypatch.setattr(dispatch, "run_command_line", fail)
    assert cli.main() == 1
    assert "ran out of memory" in capsys.readouterr().err


@pytest.mark.thorough
@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has /dev/full")
@pytest.mark.parametrize(
    "command",
    [
        "backup verify file --token-file=file --json",
        "backup verify file --token-file=file",
        "health --lab --check=clocks --json",
        "health --lab --plan",
    ],
)
def test_a_full_disk_under_the_output_is_one_sentence(command, tmp_path):
    (tmp_path / "file").write_text("neither a snapshot nor its token")
    script = "from rke2_acceptance.cli import main; raise SystemExit(main())"
    with open("/dev/full", "wb") as full:  # noqa: PTH123
        result = subprocess.run(
            [sys.executable, "-c", script, *command.split()],
            cwd=tmp_path,
            env=environment(),
            stdout=full,
            stderr=subprocess.PIPE,
            text=True,
            check=False,
        )
    assert result.returncode == 1
    assert result.stderr == "ERROR: the output could not be written: No space left on device\n"
