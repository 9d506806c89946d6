"""The examples of the guide "Writing a check" work when they are put where the guide says."""

import json
import re
import shutil
import subprocess
import sys
from textwrap import indent
from types import SimpleNamespace

import pytest

from rke2_acceptance.api import Effect, Fix
from rke2_acceptance.common.findings.repairs import Precondition
from rke2_acceptance.operations.diagnosis.step_rules import Situation, filter_repair
from selftests.project.tree import ROOT
from selftests.session.suite import environment, suite

pytestmark = pytest.mark.thorough


GUIDE = (ROOT / "docs" / "development" / "writing-a-check.md").read_text("utf-8")
EXAMPLES = re.findall(r"(?s)```python\n(.+?)```", GUIDE)
CHECK, REPAIR, HEALTH_TEST, IMPORTS, BUILT_IN_TEST, GATE_ENTRY, GATE_TEST, ROLL_TEST = EXAMPLES
CATALOG_ENTRY, SCENARIO = re.findall(r"(?s)```yaml\n(.+?)```", GUIDE)
CLOCK_IS_BEHIND = {"faults": [{"clock-skew": {"host": "rke-cp02", "seconds": -90}}]}
CLOCK_IS_UNREADABLE = {"replies": [{"host": "rke-cp02", "command": "timedatectl", "stdout": ""}]}
FAILURE = "rke-cp02: the clock is not in sync"


def write_scenario(directory, content):
    path = directory / "scenario.yaml"
    path.write_text(json.dumps({"name": "test", **content}))
    return f"--scenario={path}"


@pytest.mark.parametrize(
    ("scenario", "status", "findings"),
    [
        ({}, "PASS", []),
        (CLOCK_IS_BEHIND, "FAIL", [("clock", "rke-cp02")]),
        (CLOCK_IS_UNREADABLE, "UNKNOWN", [("unknown", "rke-cp02")]),
    ],
    ids=["healthy", "behind", "unreadable"],
)
def test_the_health_check(tmp_path, scenario, status, findings):
    (tmp_path / "my-checks").mkdir()
    (tmp_path / "my-checks" / "test_clocks.py").write_text(f"{CHECK}\n\n{HEALTH_TEST}")
    result = suite("--lab", "my-checks/", write_scenario(tmp_path, scenario), cwd=tmp_path)
    lines = (tmp_path / "reports" / "lab" / "apply-log.jsonl").read_text().splitlines()
    (record,) = (line for line in map(json.loads, lines) if "verdict" in line)
    assert (record["verdict"], result.status == 0) == (status, status == "PASS"), result.text
    assert "--check" not in result.text
    assert ("my-checks/test_clocks.py::test_clocks --lab" in result.text) == bool(findings)
    logged = record["facts"]["results"]
    assert [(row["code"].rpartition(".")[2], row["subject"]) for row in logged] == findings


def test_the_restart_in_the_repair_is_printed_only_with_quorum_to_spare():
    names = {"Effect": Effect, "Fix": Fix, "node": SimpleNamespace(name="rke-cp02")}
    exec(REPAIR, names)
    correction, restart = names["fix"]
    with_quorum = Situation(measured=[Precondition.ETCD_CAN_SPARE_NODE])
    assert filter_repair(names["fix"], with_quorum) == (correction, restart)
    printed = filter_repair(names["fix"], Situation())
    assert correction in printed
    assert restart not in printed


@pytest.fixture
def checkout(tmp_path):
    """Provide a function that runs the command in a copy of the checkout that has the examples."""
    for name in (
        "rke2_acceptance",
        "tests",
        "fixtures",
        "inventories",
        "selftests",
        "machines",
    ):
        shutil.copytree(ROOT / name, tmp_path / name)
    for name in ("conftest.py", "pyproject.toml"):
        shutil.copy(ROOT / name, tmp_path)

    def find_path(phrase):
        return tmp_path / re.search(rf"{phrase} `(\S+\.py)`", GUIDE)[1]

    name, directory = re.search(r"the check as `(\S+)` in `(\S+)`", GUIDE).groups()
    module = re.sub(r"from rke2_acceptance.api import \([^)]+\)\n", IMPORTS, CHECK)
    (tmp_path / directory / name).write_text(module)
    table = find_path("the phase's table,")
    entry = indent(f"{GATE_ENTRY.rstrip()},\n", "    ")
    table.write_text(table.read_text().removesuffix(")\n") + entry + ")\n")
    for path, test in ((find_path("Add it to"), GATE_TEST), (find_path("Add this to"), ROLL_TEST)):
        path.write_text(f"{path.read_text()}\n\n{test}")

    def run(*arguments):
        program = "import sys; from rke2_acceptance.cli import main; sys.exit(main())"
        return subprocess.run(
            [sys.executable, "-c", program, *arguments, "--lab"],
            cwd=tmp_path,
            env=environment(PYTHONPATH=str(tmp_path)),
            capture_output=True,
            text=True,
            timeout=600,
            check=False,
        )

    return run


def test_the_gate(checkout, tmp_path):
    passed = checkout("--gate=0.10")
    assert passed.returncode == 0, passed.stdout + passed.stderr
    (tmp_path / "behind.yaml").write_text(SCENARIO)
    failed = checkout("--gate=0.10", "--scenario=behind.yaml")
    assert (failed.returncode, FAILURE in failed.stdout) == (1, True), failed.stdout


@pytest.mark.extended
def test_the_gate_of_a_roll(checkout, tmp_path):
    opened = checkout("upgrade", "before", "--to=v1.36.4+rke2r1")
    assert opened.returncode == 0, opened.stdout + opened.stderr
    no_wait = {"limit": {"name": "roll_recovery", "value": 0.1}}
    scenario = write_scenario(tmp_path, {"faults": [*CLOCK_IS_BEHIND["faults"], no_wait]})
    failed = checkout("upgrade", "next", "rke-cp01", scenario)
    assert (failed.returncode, FAILURE in failed.stdout) == (1, True), failed.stdout
    assert "--accept='next.clocks=rke-cp02: REASON'" in failed.stdout
    passed = checkout("upgrade", "next", "rke-cp01", "-v")
    assert re.search(r"PASS +next\.clocks", passed.stdout), passed.stdout
    assert passed.returncode == 0


def add_built_in_check(root):
    """Declare and register the built-in health check in a checkout, as the guide says."""
    for phrase, text in (("for each code to", CATALOG_ENTRY), ("the test to", BUILT_IN_TEST)):
        path = root / re.search(rf"{phrase} `(\S+)`", GUIDE)[1]
        path.write_text(f"{path.read_text()}\n{text}")
    for name, table, line in re.findall(r"(?m)^\| `(\S+\.py)` \| `(\w+)` \| `(.+)` \|$", GUIDE):
        source = (root / name).read_text()
        end = re.search(rf"(?ms)^{table}\b.*?^(?=[)}}])", source).end()
        (root / name).write_text(f"{source[:end]}    {line}\n{source[end:]}")
    registry = root / "rke2_acceptance/operations/health/registry.py"
    statement = re.search(r"The registry also needs `(.+?)`", GUIDE)[1]
    registry.write_text(registry.read_text().replace("from rke2", f"{statement}\nfrom rke2", 1))


@pytest.mark.usefixtures("checkout")
@pytest.mark.extended
def test_the_built_in_check_passes_the_selftests_that_list_checks_codes_and_imports(tmp_path):
    add_built_in_check(tmp_path)
    files = [
        "selftests/cli/test_finding_catalog.py",
        "selftests/operations/health/test_unreadable_answers.py",
        "selftests/project/test_imports.py",
        "selftests/operations/rolls/node/test_health_between_nodes.py",
    ]
    selection = "H99 or every_health_check or test_finding_catalog or test_imports"
    result = subprocess.run(
        [sys.executable, "-m", "pytest", "-v", *files, "-k", selection],
        cwd=tmp_path,
        env=environment(PYTHONPATH=str(tmp_path)),
        capture_output=True,
        text=True,
        timeout=600,
        check=False,
    )
    assert result.returncode == 0, result.stdout + result.stderr
    assert "test_a_new_failure_stops_the_next_node[H99] PASSED" in result.stdout
