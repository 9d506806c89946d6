"""`make check-all` resumes, keeps its evidence, and counts only passes of the current code."""

import json
import os
import re
import signal
import subprocess
import sys

import pytest

from bench import page_load
from selftests.project.make_targets import list_stage_commands
from selftests.project.tree import ROOT

pytestmark = pytest.mark.thorough

MAKEFILE = """\
first second third:
\t@echo $@ >> build/calls
\t@echo output of $@
\t@echo report > $$STAGE_REPORTS/report.txt
\t@if [ -f build/$@.sh ]; then sh build/$@.sh; fi
"""
STAGES = ["first", "second", "third"]


class Checkout:
    def __init__(self, path):
        self.path = path
        self.environment = {"PATH": os.environ["PATH"], "HOME": str(path)}
        (path / "build").mkdir()
        (path / "Makefile").write_text(MAKEFILE)
        (path / ".gitignore").write_text("build\n")
        self.run("git", "init")
        self.commit()

    def run(self, *command):
        return subprocess.run(
            command,
            cwd=self.path,
            env=self.environment,
            capture_output=True,
            text=True,
            start_new_session=True,
            timeout=60,
            check=False,
        )

    def commit(self):
        self.run("git", "add", ".")
        identity = ("-c", "user.name=test", "-c", "user.email=test@example.org")
        self.run("git", *identity, "commit", "--allow-empty", "-m", "Change").check_returncode()

    def set_script(self, stage, script):
        (self.path / "build" / f"{stage}.sh").write_text(script)

    def check_all(self, *options):
        """Return the exit status and the stages that ran."""
        calls = self.path / "build" / "calls"
        calls.write_text("")
        process = self.run(sys.executable, ROOT / ".ci/stages.py", *options, *STAGES)
        self.output = process.stdout
        assert process.stderr == ""
        return process.returncode, calls.read_text().split()

    def list_attempts(self, stage):
        return sorted((self.path / "build" / "checks" / stage).iterdir())


@pytest.fixture
def checkout(tmp_path):
    return Checkout(tmp_path)


def test_a_killed_run_resumes_without_repeating_a_pass(checkout):
    # The run has a process group of its own.
    checkout.set_script("second", "kill -KILL 0")
    assert checkout.check_all() == (-signal.SIGKILL, ["first", "second"])
    checkout.set_script("second", "")
    assert checkout.check_all() == (0, ["third", "second"])


def test_a_terminated_run_waits_for_its_stage(checkout):
    # The runner leads the process group, so its id is that of the group.
    script = "import os, signal, time; time.sleep(0.2); os.kill(os.getpgrp(), signal.SIGTERM)"
    checkout.set_script("first", f"{sys.executable} -c '{script}'; sleep 0.5; touch build/stopped")
    assert checkout.check_all() == (1, ["first"])
    assert (checkout.path / "build" / "stopped").exists()


def test_a_finished_stage_is_listed_with_the_pass_that_counts(checkout):
    checkout.check_all()
    (checkout.path / "new.py").touch()
    checkout.set_script("first", "exit 1")
    checkout.check_all()
    (checkout.path / "new.py").unlink()
    assert checkout.check_all() == (0, [])
    assert re.findall(r"done +(\w+) +passed at \w+ in", checkout.output) == STAGES


def test_the_run_goes_on_after_a_failure_and_keeps_its_evidence(checkout):
    checkout.environment["MAKEFLAGS"] = "--ignore-errors"
    checkout.set_script("first", "exit 1")
    assert checkout.check_all() == (1, STAGES)
    assert re.findall(r"REMAINS (\w+) +failed", checkout.output) == ["first"]
    checkout.set_script("first", "")
    assert checkout.check_all() == (0, ["first"])
    failed, _ = checkout.list_attempts("first")
    assert "output of first" in (failed / "output.txt").read_text()
    assert (failed / "report.txt").exists()


def test_a_pass_at_another_commit_is_listed_but_does_not_count(checkout):
    checkout.check_all()
    commit = checkout.run("git", "rev-parse", "HEAD").stdout[:12]
    checkout.commit()
    assert checkout.check_all("--minutes=0") == (1, [])
    assert re.findall(rf"REMAINS (\w+) +passed at {commit}", checkout.output) == STAGES


def test_a_pass_with_uncommitted_changes_counts_only_in_its_own_run(checkout):
    (checkout.path / "new.py").touch()
    assert checkout.check_all() == (0, STAGES)
    assert checkout.check_all() == (0, STAGES)
    (checkout.path / "new.py").unlink()
    assert checkout.check_all() == (0, STAGES)


def test_a_pass_does_not_count_if_the_code_changed_during_the_stage(checkout):
    checkout.set_script("third", "touch new.py")
    checkout.check_all()
    checkout.set_script("third", "")
    (checkout.path / "new.py").unlink()
    assert checkout.check_all() == (0, ["third"])


def test_a_pass_on_another_version_of_the_lab_does_not_count(checkout):
    checkout.check_all()
    checkout.environment["RKE2_LAB_VERSION"] = "v1.34.3+rke2r1"
    assert checkout.check_all() == (0, STAGES)


def test_a_damaged_stamp_is_no_pass(checkout):
    checkout.check_all()
    (checkout.list_attempts("second")[0] / "stamp.json").write_text("")
    assert checkout.check_all() == (0, ["second"])


def test_a_stage_that_would_exceed_the_budget_is_left_for_later(checkout):
    checkout.check_all()
    stamp = checkout.list_attempts("first")[0] / "stamp.json"
    stamp.write_text(json.dumps(json.loads(stamp.read_text()) | {"seconds": 7200}))
    checkout.commit()
    assert checkout.check_all("--minutes=60") == (1, ["second", "third"])


def test_every_benchmark_is_a_stage():
    benchmarks = {
        f"bench.{path.stem}".removesuffix(".__main__")
        for path in (ROOT / "bench").glob("*.py")
        if '__name__ == "__main__"' in path.read_text("utf-8")
    }
    child_processes = {"bench.relay", "bench.turn"}
    in_stages = re.findall(r"-m (bench\S*)", list_stage_commands("check-all"))
    assert set(in_stages) == benchmarks - child_processes


def test_a_page_that_was_not_measured_is_no_pass(monkeypatch):
    monkeypatch.setattr(page_load, "find_chromium", lambda: None)
    assert page_load.main() == 1
