"""Reports folders in which earlier phases were passed, for the scenarios of later ones."""

import fcntl
import os
import shutil

import pytest

from rke2_acceptance.gates import Phase
from selftests.passed import pass_all_before, pass_also
from selftests.scenarios.comparing import shortened
from selftests.scenarios.replay import replay

# Everything a drill waits for comes sooner: what is replayed here is what becomes of it.
SHORT = """\
name: short
faults:
  - pace: 0.5
  - limit: {name: outage_watch, value: 0.5}
  - limit: {name: vip_poll, value: 0.05}
"""


@pytest.fixture(scope="session")
def passed_phase_b(tmp_path_factory):
    """Reports of a run that passed B."""
    reports = pass_all_before(tmp_path_factory.mktemp("reports"), Phase.B)
    ended = replay(reports, None, "gate_b")
    assert ended.rc == 0, ended.console
    return reports


@pytest.fixture
def reports_after_b(passed_phase_b, tmp_path):
    """Makes a copy of those reports: the same lab cluster, the same log."""

    def copy():
        return shutil.copytree(passed_phase_b, tmp_path / "reports")

    return copy


@pytest.fixture(scope="session")
def passed_drills(tmp_path_factory):
    """Reports of runs that passed B, C and F6-2, made once for all workers."""
    shared = tmp_path_factory.getbasetemp()
    # Without workers the folder above outlives the session.
    shared = shared.parent if "PYTEST_XDIST_WORKER" in os.environ else shared
    reports = shared / "passed-drills"
    with (shared / "passed-drills.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (reports / "complete").exists():
            _pass_drills(reports)
    return reports


def _pass_drills(reports):
    shutil.rmtree(reports, ignore_errors=True)
    reports.mkdir()
    pass_all_before(reports, Phase.B)
    short = reports / "short.yaml"
    short.write_text(SHORT)
    for selection, options in (
        ("gate_b", []),
        ("gate_c", ["--authorize=Ana"]),
        ("", ["--gate=F6-1,P1,P2,P3,P4,F6-2", "--authorize=Ana"]),
    ):
        ended = replay(reports, short, selection, *options)
        assert ended.rc == 0, ended.console
    (reports / "complete").touch()


@pytest.fixture
def reports_after_drills(passed_drills, tmp_path):
    """A copy of those reports: the same lab cluster, the same log."""
    return shutil.copytree(passed_drills, tmp_path / "reports")


@pytest.fixture
def before(tmp_path):
    """Makes reports in which everything before a phase was passed, and these gates."""

    def made(phase, *gates, **limits):
        pass_also(pass_all_before(tmp_path, phase), *gates)
        return shortened(tmp_path, **limits) if limits else tmp_path

    return made
