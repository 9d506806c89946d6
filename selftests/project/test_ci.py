"""CI runs what it promises, and its scripts report problems and propagate exit statuses."""

import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from selftests.project.make_targets import list_stage_commands
from selftests.project.tree import ROOT

SKIPPED = """\
<testsuites><testsuite><testcase classname="selftests.lab" name="test_sshd">
<skipped type="pytest.skip" message="no sshd"/></testcase></testsuite></testsuites>
"""
RUN = '<testsuites><testsuite><testcase classname="a" name="b"/></testsuite></testsuites>'
WORKFLOW = ROOT / ".github" / "workflows" / "check.yml"
MAX_EXTENDED = 700


def run(*command):
    return subprocess.run(
        command, cwd=ROOT, capture_output=True, text=True, timeout=600, check=False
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


@pytest.mark.thorough
def test_ci_leaves_out_only_a_limited_number_of_cases():
    collect = ("--collect-only", "-q", "-m", "extended", "selftests")
    process = run(sys.executable, "-m", "pytest", "-p", "no:cacheprovider", *collect)
    assert process.returncode == 0, process.stdout
    left_out = [line for line in process.stdout.splitlines() if "::" in line]
    assert 0 < len(left_out) <= MAX_EXTENDED
    listed = (ROOT / "selftests" / "extended.txt").read_text("utf-8").splitlines()
    assert set(listed) - set(left_out) == set(), "extended.txt lists cases that do not exist"
    in_stages = re.findall(r"selftests/(\w+) .* -m extended", list_stage_commands("check-all"))
    assert set(in_stages) == {case.split("/")[1] for case in left_out}


def test_the_workflow_runs_the_two_commands():
    (job,) = yaml.safe_load(WORKFLOW.read_text("utf-8"))["jobs"].values()
    commands = [step["run"] for step in job["steps"] if "run" in step]
    assert commands == ["make rehearse", "make check"]


@pytest.mark.external
def test_actionlint_accepts_the_workflows():
    process = run("actionlint", *WORKFLOW.parent.glob("*.yml"))
    assert process.returncode == 0, process.stdout + process.stderr


@pytest.mark.parametrize(("selection", "status"), [("test_passes", 0), ("test_fails", 1)])
@pytest.mark.thorough
def test_the_selftests_keep_their_files_only_after_a_failure(tmp_path, selection, status):
    note = tmp_path / "note"
    (tmp_path / "test_two.py").write_text(
        f"def test_passes(tmp_path): open({str(note)!r}, 'w').write(str(tmp_path))\n"
        "def test_fails(tmp_path): test_passes(tmp_path); assert False\n"
    )
    process = run(".ci/selftests", f"{tmp_path}/test_two.py::{selection}", f"--rootdir={tmp_path}")
    directory = Path(note.read_text()).parent
    was_kept = directory.exists()
    shutil.rmtree(directory, ignore_errors=True)
    assert (process.returncode, was_kept) == (status, bool(status)), process.stdout
