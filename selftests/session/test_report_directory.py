"""The directory of reports when a run is killed, and when the disk is nearly full."""

import json
import resource
import subprocess
import sys
from datetime import UTC, datetime
from pathlib import Path

import pytest

from rke2_acceptance.session.report_names import reserve_report

MOMENT = datetime(2026, 1, 1, tzinfo=UTC)
HOLD_RESERVATION = f"""
import datetime, pathlib, sys
from rke2_acceptance.session.report_names import reserve_report
with reserve_report(pathlib.Path(sys.argv[1]), "health", {MOMENT!r}) as path:
    print(path.name, flush=True)
    sys.stdin.read()
"""


def reserve_name(folder):
    with reserve_report(folder, "health", MOMENT) as path:
        return path.name


def test_a_name_is_reserved_until_its_run_is_killed(tmp_path):
    command = [sys.executable, "-c", HOLD_RESERVATION, tmp_path]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as run:
        taken = run.stdout.readline().strip()
        assert reserve_name(tmp_path) == "20260101T000001Z-health.html"
        run.kill()
    assert reserve_name(tmp_path) == taken
    assert [path.name for path in tmp_path.iterdir()] == ["reports.lock"]


def test_an_existing_report_is_not_overwritten(tmp_path):
    (tmp_path / reserve_name(tmp_path)).touch()
    assert reserve_name(tmp_path) == "20260101T000001Z-health.html"


@pytest.mark.thorough
@pytest.mark.parametrize("option", ["--gate=B.4", "--format=json"])
def test_a_disk_without_room_for_the_reserve_is_exit_3(tmp_path, option):
    result = subprocess.run(
        [
            sys.executable,
            "-B",
            "-m",
            "pytest",
            "-pno:cacheprovider",
            "--lab",
            f"--reports={tmp_path}",
            option,
        ],
        cwd=Path(__file__).parents[2],
        preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_FSIZE, (100_000, 100_000)),
        capture_output=True,
        text=True,
        check=False,
    )
    assert result.returncode == 3, result.stderr
    assert "Free disk space" in result.stderr
    if option == "--format=json":
        assert json.loads(result.stdout)["exit_code"] == 3
