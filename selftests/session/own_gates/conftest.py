"""A directory of gates beside an inventory that lists it."""

from textwrap import dedent

import pytest

from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.common.workstation.installation import EXAMPLES_DIR
from rke2_acceptance.procedures import gates
from rke2_acceptance.procedures.gates.sources import read_declarations
from rke2_acceptance.procedures.model.declarations import Declarations
from selftests.session.own_gates.runbook_edits import Checkout
from selftests.session.suite import begin, log_lines, verdicts

HEADER = "import os, pytest; from rke2_acceptance.api import gate, phase\n"


class Repository:
    """A team's repository, whose cluster is only ever simulated."""

    def __init__(self, path):
        self.path = path
        self.inventory = path / "cluster.yaml"
        text = (EXAMPLES_DIR / "load-balancer.yaml").read_text()
        self.inventory.write_text(f"{text}\ngates: [runbook]\n")

    def write(self, source, name="test_a.py"):
        """Write a file whose source starts in line 2."""
        path = self.path / "runbook" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(HEADER + dedent(source).lstrip("\n"))

    def load(self):
        declarations = read_declarations(load_inventory(self.inventory))
        gates.use_declarations(declarations)
        return declarations

    def run(self, *arguments, status=0, **settings):
        """Run pytest on the lab, require the exit status, and return the output as one line."""
        target = ["--lab", "--lab-inventory=cluster.yaml"]
        if "--collect-only" in arguments:
            target = ["--inventory=cluster.yaml"]
        ended = begin(*arguments, *target, cwd=self.path, **settings)()
        assert ended.status == status, ended.screen
        assert "Traceback" not in ended.screen
        return " ".join(ended.screen.split())

    @property
    def log_directory(self):
        return next(self.path.glob("reports/lab*"))

    @property
    def verdicts(self):
        return verdicts(self.path / "reports", self.log_directory.name)

    @property
    def lines(self):
        return log_lines(self.path / "reports", self.log_directory.name)


@pytest.fixture
def checkout(tmp_path):
    return Checkout(tmp_path)


@pytest.fixture
def repository(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    yield Repository(tmp_path)
    gates.use_declarations(Declarations())
