"""Runs the suite as an operator would: a process of its own."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path

from selftests.passed import RUN
from selftests.project.tree import ROOT


def _nowhere():
    """Wetopi's inventory with a bastion that is nobody: a test that selects gates by mistake must
    not knock at a real one. The folder is left to the system's cleaning, like pytest's own.
    """
    real = ROOT / "inventories" / "wetopi.yaml"
    text, count = re.subn(r"(?m)^  address: (?!10\.)\S+$", "  address: 127.0.0.1", real.read_text())
    assert count == 1
    path = Path(tempfile.mkdtemp(prefix="rke2-selftests-")) / "wetopi.yaml"
    path.write_text(text.replace("  port: 22", "  port: 1", 1))
    return str(path)


WETOPI = _nowhere()


@dataclass(frozen=True)
class Ended:
    """How a run ended and all it printed."""

    status: int
    screen: str

    @property
    def text(self):
        """With the lines joined that were broken for their length."""
        return re.sub(r"\r?\n {12}(?=\S)", " ", self.screen)


def environment(**more):
    """This environment without what an outer test run or an operator left in it."""
    kept = {
        name: value
        for name, value in os.environ.items()
        if not name.startswith(("PYTEST_", "RKE2_", "COV_", "PYTHONDONTWRITE"))
    }
    return {**kept, "TERM": "dumb", "COLUMNS": "100", **more}


_IDLE: list[subprocess.Popen[str]] = []


def begin(*args, cwd=ROOT, limit=120, **env):
    """Start `pytest …` in a process forked from a warm one; returns what waits for its end."""
    warm = (
        _IDLE.pop()
        if _IDLE
        else subprocess.Popen(
            [sys.executable, "-m", "selftests.warm"],
            cwd=ROOT,
            env=environment(),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
    )
    order = {"arguments": ["-p", "no:cacheprovider", *args], "environment": environment(**env)}
    print(json.dumps({**order, "cwd": str(cwd), "limit": limit}), file=warm.stdin, flush=True)

    def end():
        answer = json.loads(warm.stdout.readline())
        _IDLE.append(warm)
        assert not answer.pop("late"), f"no end within {limit} s:\n{answer['text']}"
        return Ended(answer["status"], answer["text"])

    return end


def suite(*args, cwd=ROOT, python=(), fresh=False, **env):
    """`pytest …` in a process of its own; a fresh one imports everything by itself."""
    if not (fresh or python):
        return begin(*args, cwd=cwd, **env)()
    done = subprocess.run(
        [sys.executable, *python, "-m", "pytest", "-p", "no:cacheprovider", *args],
        cwd=cwd,
        env=environment(**env),
        capture_output=True,
        text=True,
        timeout=60,
        stdin=subprocess.DEVNULL,
        check=False,
    )
    return Ended(done.returncode, done.stdout + done.stderr)


def log_lines(reports, cluster="lab"):
    """The apply log's lines as they are in the file."""
    text = (reports / cluster / "apply-log.jsonl").read_text("utf-8")
    return [json.loads(line) for line in text.split("\n")[:-1]]


def verdicts(reports, cluster="lab"):
    """Gate key to its last verdict in the log, of what was decided and not only recorded."""
    return {
        f"{line['gate']}[{line['node']}]" if line["node"] else line["gate"]: line["verdict"]
        for line in log_lines(reports, cluster)
        if line["kind"] == "gate" and line["run"] != RUN
    }
