"""The custom checks of a roll, with the real commands and a stand-in for the cluster."""

import json
import shutil
from pathlib import Path

import pytest

from selftests.operations.rolls.engine.test_roll_commands import BEFORE, Operator
from selftests.session.suite import WETOPI, log_lines

pytestmark = pytest.mark.thorough


PASSING = "def test_ok():\n    assert True\n"


class Workstation:
    """An operator with a directory of checks, whose steps wait for a short time."""

    def __init__(self, root):
        self.operator = Operator(root)
        self.checks = root / "checks"
        self.option = f"--checks={self.checks}"
        self.inventory = root / "quick.yaml"
        self.set_timeout(0.1)

    def set_timeout(self, seconds):
        limits = f"\nlimits:\n  roll_poll: 0.02\n  roll_recovery: {seconds}"
        self.inventory.write_text(Path(WETOPI).read_text() + limits)

    def write(self, **files):
        self.checks.mkdir(exist_ok=True)
        for name, source in files.items():
            (self.checks / f"{name}.py").write_text(source)

    def run(self, line, *options, **settings):
        return " ".join(
            self.operator.run(line, *options, inventory=self.inventory, **settings).split()
        )

    def read_gate(self, gate_id):
        lines = log_lines(self.operator.reports, "wetopi")
        return [line for line in lines if line["kind"] == "gate" and line["gate"] == gate_id]


@pytest.fixture
def workstation(tmp_path):
    return Workstation(tmp_path)


RETRIED_CONFTEST = """
import pytest
from counter import count

@pytest.fixture(scope="session")
def attempt(next_node):
    return count(next_node.name if next_node else "before")
"""
COUNTER = """
from pathlib import Path

def count(name):
    path = Path(__file__).with_name(f"{name}.count")
    path.write_text(path.read_text() + "x" if path.exists() else "x")
    return len(path.read_text())
"""
RETRIED_CHECKS = """
import unittest
import pytest

@pytest.mark.unregistered
@pytest.mark.parametrize("needed", [1, 3])
def test_recovers(attempt, needed, record):
    print("this must not reach stdout")
    record("attempt", attempt)
    assert attempt >= needed

class TestOld(unittest.TestCase):
    def test_style(self):
        self.assertTrue(True)

@pytest.mark.xfail(reason="it may fail")
def test_passes_after_all():
    assert True
"""


def test_checks_are_retried_with_new_fixtures_and_recorded_once(workstation):
    workstation.set_timeout(50)
    workstation.write(conftest=RETRIED_CONFTEST, counter=COUNTER, test_db=RETRIED_CHECKS)
    workstation.run(BEFORE, workstation.option)
    text = workstation.run("upgrade next")
    assert "last observed: test_db.py::test_recovers[3]: assert 1 >= 3" in text
    assert "must not reach" not in text
    assert (workstation.checks / "rke-cp01.count").read_text() == "xxx"
    (gate,) = workstation.read_gate("next.checks")
    assert gate["facts"]["checks"][0] == "PASS test_db.py::test_recovers: recovers (2 times)"
    assert gate["facts"]["recorded"]["test_db.py::test_recovers[3]"] == {"attempt": 3}
    stored = json.dumps([event.to_json() for event in workstation.operator.roll.events])
    assert "counter.py" in stored
    assert str(workstation.checks) not in stored


def test_a_failing_check_releases_no_node_until_it_is_accepted(workstation):
    workstation.write(test_db="def test_standby(next_node):\n    assert not next_node, 'alone'\n")
    workstation.run(BEFORE, workstation.option)
    text = workstation.run("upgrade next", status=1)
    assert "test_db.py::test_standby: alone" in text
    assert "--accept='next.checks=test_db.py::test_standby: REASON'" in text
    assert workstation.operator.events == ["opened"]
    workstation.run("upgrade next", "--accept=next.checks=test_db.py::test_standby: it is idle")


def test_another_workstation_needs_the_same_files(workstation, tmp_path):
    workstation.write(test_db=f"import helper\n{PASSING}", helper="")
    workstation.run(BEFORE, f"{workstation.option}/test_db.py")
    other = {"reports": tmp_path / "other"}
    assert "does not know where" in workstation.run("upgrade next", status=1, **other)
    copy = shutil.copytree(workstation.checks, tmp_path / "copy")
    (copy / "helper.py").write_text(f"open({str(tmp_path / 'ran')!r}, 'w')")
    text = workstation.run("upgrade next", f"--checks={copy}", status=1, **other)
    assert "helper.py has changed" in text
    assert not (tmp_path / "ran").exists()
    assert workstation.operator.events == ["opened"]
    workstation.run(BEFORE, f"--checks={copy}", **other)
    assert "helper.py has changed" in workstation.run("upgrade next", status=1)
    workstation.run("upgrade next", **other)


def test_lost_checks_stop_the_roll_until_before_drops_them(workstation):
    workstation.write(test_db=PASSING)
    inventory = workstation.inventory.read_text()
    workstation.inventory.write_text(
        inventory.replace("\ncontroller:", "\ncontroller:\n  checks: checks")
    )
    workstation.run(BEFORE)
    shutil.rmtree(workstation.checks)
    assert "does not exist" in workstation.run("upgrade next", status=1)
    assert "does not exist" in workstation.run(BEFORE, status=1)
    workstation.run(BEFORE, "--no-checks")
    assert "this roll has none" in workstation.run("upgrade next", workstation.option, status=1)
    workstation.run("upgrade next")


def mark(name):
    return f"import pytest\n@pytest.mark.{name}\ndef test_it():\n    assert False\n"


def body(statement, arguments=""):
    return f"import pytest, sys\ndef test_it({arguments}):\n    {statement}\n"


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        ({"test_b": mark("skip(reason='later')")}, "skipped: later"),
        ({"test_b": mark("xfail(reason='known')")}, "expected failure: known"),
        ({"test_b": mark("drill")}, "is a drill"),
        ({"test_b": body("pass", "sandbox")}, "creates objects"),
        ({"test_b": body("pass", "nothing")}, "no fixture 'nothing'"),
        ({"test_b": body("defer('later')", "defer")}, "later"),
        ({"test_b": body("return False")}, "returned a value"),
        ({"test_b": body("sys.exit(0)")}, "SystemExit"),
        ({"test_b": body("pytest.exit('done', 0)")}, "called pytest.exit"),
        ({"test_b": "def check_it(): pass"}, "test_b.py has no tests"),
        ({"test_b": "import pytest\npytest.importorskip('rados')"}, "rados"),
        ({"test_b": "def test_it(:"}, "test_b.py cannot be imported: SyntaxError"),
        ({"test_b": "raise SystemExit(0)"}, "test_b.py cannot be imported"),
        ({"conftest": "import rados"}, "conftest.py cannot be imported: ModuleNotFoundError"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_a_check_that_cannot_decide_is_unknown(workstation, files, expected):
    workstation.write(test_a=PASSING, **files)
    options = ("--allow-skips", "--accept=before.checks: whatever")
    text = workstation.run(BEFORE, workstation.option, *options, status=1)
    assert expected in text
    assert [gate["verdict"] for gate in workstation.read_gate("before.checks")] == ["UNKNOWN"]
    assert workstation.operator.roll is None


def test_an_interrupt_names_the_check_and_tears_its_fixtures_down(workstation):
    conftest = (
        "import pathlib, pytest\n@pytest.fixture(scope='session', autouse=True)\n"
        "def tunnel():\n    yield\n    pathlib.Path(__file__).with_name('closed').touch()\n"
    )
    interrupt = body("import signal; signal.raise_signal(signal.SIGINT)")
    workstation.write(conftest=conftest, test_a=interrupt, test_b=PASSING)
    assert "test_it was running" in workstation.run(BEFORE, workstation.option, status=2)
    assert (workstation.checks / "closed").exists()
    assert workstation.operator.roll is None
