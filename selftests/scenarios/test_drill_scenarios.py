"""Drills and the restore end as each scenario says, and leave what it leaves."""

import pytest

from rke2_acceptance.lab.scenario import load
from selftests.scenarios.comparing import cases, compare, expected
from selftests.scenarios.replay import SCENARIOS, replay

DRILLS = sorted((SCENARIOS / "drills").glob("*.yaml"))
RESTORES = sorted((SCENARIOS / "restore").glob("*.yaml"))
# A scenario without expectations says nothing of what it is about.
GATES = {"healthy": "C.5,C.6", "link-cut-after-each-change": "C.5"}
OPTIONS = {"authorization-ends-before-the-last-stop": ["--window=6s"]}
SNAPSHOT = "F6-1,P1,P2,P3,P4"


@pytest.mark.parametrize("path", cases(DRILLS))
def test_drill(path, reports_after_drills):
    listed = [gate for gate in load(path).expect if not gate.endswith(".undo")]
    gates = GATES.get(path.stem) or ",".join(listed)
    check(path, reports_after_drills, gates)


@pytest.mark.parametrize("path", cases(RESTORES))
def test_restore(path, reports_after_drills):
    gates = SNAPSHOT
    if not path.stem.startswith("snapshot-"):
        gates += ",F6-3"
    if path.stem.startswith(("healthy", "journal-")):
        gates += ",F6-3.journal,F6-1R"
    check(path, reports_after_drills, gates)


def check(path, reports, gates):
    scenario = load(path)
    options = ["--authorize=Ana", *OPTIONS.get(path.stem, [])]
    # Its own faults come after the general ones, and count for more.
    short = reports / "short.yaml"
    run = replay(reports, short, "", f"--scenario={path}", f"--gate={gates}", *options)
    compare(run, lambda key: expected(scenario, key))
    undone = {gate for gate in scenario.expect if gate.endswith(".undo")}
    assert set(run.verdicts) == {*gates.split(","), *undone}, run.console
