"""The scripts in .ci report problems clearly and propagate exit statuses."""

import subprocess
import sys

import pytest

from selftests.project.tree import ROOT

SKIPPED = """\
<testsuites><testsuite><testcase classname="selftests.lab" name="test_sshd">
<skipped type="pytest.skip" message="no sshd"/></testcase></testsuite></testsuites>
"""
RUN = '<testsuites><testsuite><testcase classname="a" name="b"/></testsuite></testsuites>'


def run(*command):
    return subprocess.run(
        command, cwd=ROOT, capture_output=True, text=True, timeout=30, check=False
    )


def executable(path, text):
    path.write_text(text, "utf-8")
    path.chmod(0o755)
    return path


@pytest.mark.parametrize("status", [0, 3])
def test_step_passes_the_exit_status_on(status):
    process = run(".ci/step", "a title", "sh", "-c", f"exit {status}")
    assert process.returncode == status
    assert process.stdout.startswith("==> a title\n")


def test_an_old_python_is_reported(tmp_path):
    old = executable(tmp_path / "python3", '#!/bin/sh\n[ "$2" != "import platform" ]\nexit 1\n')
    process = run(".ci/find-python", str(old))
    assert process.returncode == 1
    assert f"not found as PYTHON={old}" in process.stderr
    assert "Traceback" not in process.stderr


def test_missing_ensurepip_is_reported(tmp_path):
    without_ensurepip = executable(
        tmp_path / "python3",
        f'#!/bin/sh\ncase "$*" in *ensurepip*) exit 1;; esac\nexec "{sys.executable}" "$@"\n',
    )
    process = run(".ci/find-python", str(without_ensurepip))
    assert process.returncode == 1
    assert "venv or ensurepip module is missing" in process.stderr


def test_a_suitable_python_is_printed():
    assert run(".ci/find-python", sys.executable).stdout.strip() == sys.executable


def test_a_skipped_selftest_fails_ci(tmp_path):
    report = tmp_path / "junit.xml"
    report.write_text(SKIPPED, "utf-8")
    process = run(sys.executable, ".ci/no_skips.py", report)
    assert process.returncode == 1
    assert "selftests.lab::test_sshd: no sshd" in process.stdout


def test_no_skips_passes_and_no_report_fails(tmp_path):
    report = tmp_path / "junit.xml"
    report.write_text(RUN, "utf-8")
    assert run(sys.executable, ".ci/no_skips.py", report).returncode == 0
    assert run(sys.executable, ".ci/no_skips.py", report, tmp_path / "absent").returncode == 1


def test_the_machines_lab_says_what_it_needs(tmp_path):
    executable(tmp_path / "uname", "#!/bin/sh\necho Plan9\n")
    process = subprocess.run(
        [".ci/machines"],
        cwd=ROOT,
        env={"PATH": f"{tmp_path}:/usr/bin:/bin"},
        capture_output=True,
        text=True,
        timeout=30,
        check=False,
    )
    assert process.returncode == 1
    assert "needs Linux and root (here: Plan9" in process.stderr
