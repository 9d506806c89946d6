"""Reports directories in which earlier phases have passed, for scenarios of later phases."""

import fcntl
import os
import shutil

import pytest

from rke2_acceptance.procedures.gates import Phase
from selftests.passed import pass_all_before, pass_also
from selftests.scenarios.comparing import shorten_limits
from selftests.scenarios.replay import replay

# The scenarios test the outcome of a drill, not its duration, so its waits are shortened.
# That alone is no fault, so a healthy scenario keeps timeouts that suit a busy machine.
SHORT = """\
name: short
healthy: true
faults:
  - pace: 0.5
  - limit: {name: outage_watch, value: 0.5}
  - limit: {name: vip_poll, value: 0.05}
"""


@pytest.fixture(scope="session")
def passed_phase_b(tmp_path_factory):
    """Return the reports directory of a run that passed phase B."""
    reports = pass_all_before(tmp_path_factory.mktemp("reports"), Phase.B)
    result = replay(reports, None, "gate_b")
    assert result.rc == 0, result.console
    return reports


@pytest.fixture
def reports_after_b(passed_phase_b, tmp_path):
    """Return a function that copies those reports, with their lab cluster and log."""

    def copy():
        return shutil.copytree(passed_phase_b, tmp_path / "reports")

    return copy


@pytest.fixture(scope="session")
def passed_drills(tmp_path_factory):
    """Return the reports of runs that passed B, C and F6-2, shared by all xdist workers."""
    shared = tmp_path_factory.getbasetemp()
    # Without xdist, the parent directory would outlive the session.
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
    (reports / "short.yaml").write_text(SHORT)
    for selection, options in (
        ("gate_b", []),
        ("gate_c", ["--authorize=Ana"]),
        ("", ["--gate=F6-1,P1,P2,P3,P4,F6-2", "--authorize=Ana"]),
    ):
        result = replay(reports, None, selection, *options)
        assert result.rc == 0, result.console
    (reports / "complete").touch()


@pytest.fixture
def reports_after_drills(passed_drills, tmp_path):
    """Return a copy of those reports, with their lab cluster and log."""
    return shutil.copytree(passed_drills, tmp_path / "reports")


@pytest.fixture
def before(tmp_path):
    """Return a function that creates reports in which earlier phases and given gates passed."""

    def create_reports(phase, *gates, **limits):
        pass_also(pass_all_before(tmp_path, phase), *gates)
        return shorten_limits(tmp_path, **limits) if limits else tmp_path

    return create_reports
