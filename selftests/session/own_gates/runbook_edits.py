"""The edits that an owner makes to the text of a phase's file."""

import re
import shutil
import subprocess
import sys
from textwrap import dedent

from selftests.project.tree import ROOT
from selftests.session.suite import environment, log_lines, suite


class Checkout:
    """A copy of the checkout, which its owner edits."""

    def __init__(self, path):
        self.path, self.reports = path, path / "reports"
        for name in ("rke2_acceptance", "tests", "fixtures", "inventories"):
            shutil.copytree(ROOT / name, path / name)
        for name in ("conftest.py", "pyproject.toml"):
            shutil.copy(ROOT / name, path)

    def edit(self, name, old, new):
        text = (self.path / name).read_text()
        assert text.count(old) == 1
        (self.path / name).write_text(text.replace(old, new))

    def append(self, name, text):
        path = self.path / name
        path.parent.mkdir(exist_ok=True)
        with path.open("a") as file:
            file.write(f"\n\n{dedent(text)}\n")

    def command(self, *arguments, status=0):
        """Run `rke2-acceptance` from the copy, and return its output as one line."""
        argv = [sys.executable, "-m", "rke2_acceptance", *arguments]
        ended = subprocess.run(
            [*argv, "--lab", f"--reports={self.reports}"],
            cwd=self.path,
            env=environment(),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=600,
            check=False,
        )
        assert ended.returncode == status, ended.stdout
        return " ".join(ended.stdout.split())

    def run(self, *arguments, status=0):
        ended = suite("--lab", f"--reports={self.reports}", *arguments, cwd=self.path, fresh=True)
        assert ended.status == status, ended.screen
        return ended.text

    @property
    def order(self):
        return " ".join(line["gate"] for line in log_lines(self.reports) if line["kind"] == "gate")


def move_test(text, gate_id, *, above):
    blocks = text.rstrip().split("\n\n\n")

    def find(name):
        return next(block for block in blocks if re.search(rf'@gate\(\s*"{name}",', block))

    moved = find(gate_id)
    blocks.remove(moved)
    blocks.insert(blocks.index(find(above)), moved)
    return "\n\n\n".join(blocks) + "\n"


def read_example(heading):
    """Return the file, the old text and the new text of an example in the manual."""
    page = (ROOT / "docs/runbook/changing.md").read_text()
    path, diff = re.search(
        rf"(?s)## {heading}\n.*?`(tests/.*?)`.*?```diff\n(.*?)```", page
    ).groups()
    lines = diff.splitlines(keepends=True)
    old, new = ("".join(line[1:] for line in lines if line[0] != sign) for sign in "+-")
    return path, old, new
