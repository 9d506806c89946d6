"""The commands of a roll with batches, in separate processes and with stand-ins for the gates."""

import json
import shutil
from pathlib import Path

import pytest

from selftests.operations.rolls.engine.test_roll_commands import BEFORE, Operator
from selftests.session.suite import WETOPI, log_lines

pytestmark = pytest.mark.thorough


SERVERS = ("rke-cp01", "rke-cp02", "rke-cp03")
FIRST, SECOND, THIRD = "rke-platform01", "rke-platform02", "rke-platform03"
# The fake cluster has no API, so every agent fits.
PLUGIN = ("-p", "selftests.operations.rolls.batches.empty_placement")


@pytest.fixture(scope="module")
def opened(tmp_path_factory):
    operator = Operator(tmp_path_factory.mktemp("opened"))
    operator.run(BEFORE, "--parallel=2")
    return operator


@pytest.fixture
def upgrade(opened, tmp_path):
    """Return an operator whose roll has `--parallel=2`, and whose servers have passed."""
    operator = Operator(tmp_path)
    shutil.copytree(opened.state, operator.state)
    operator.skip_to(*(f"node-passed {name}" for name in SERVERS))
    return operator


def write_inventory(operator, **limits):
    lines = "".join(f"\n  {name}: {value}" for name, value in {"roll_poll": 0.05, **limits}.items())
    path = operator.root / "quick.yaml"
    path.write_text(Path(WETOPI).read_text() + f"\nlimits:{lines}")
    return path


def test_no_wait_exits_1_while_the_first_agent_goes_alone_and_records_no_failure(upgrade):
    upgrade.skip_to(f"reserved {FIRST}")
    events = upgrade.events
    text = upgrade.run(f"upgrade next {SECOND} --no-wait", status=1)
    assert f"{FIRST} is reserved, and goes alone" in text
    assert "The reserved ones may go on" in text
    assert upgrade.events == events
    assert "FAIL" not in {line.get("verdict") for line in log_lines(upgrade.reports, "wetopi")}


@pytest.mark.parametrize("line", ["upgrade next", "upgrade next --resume"])
def test_two_callers_that_race_get_one_agent_each(upgrade, line):
    upgrade.skip_to(f"node-passed {FIRST}")
    waits = [
        upgrade.begin(line, *PLUGIN, first="meet(2)", reports=upgrade.root / name) for name in "ab"
    ]
    results = [wait() for wait in waits]
    assert [ended.status for ended in results] == [0, 0]
    names = [
        line for ended in results for line in ended.screen.splitlines() if line in {SECOND, THIRD}
    ]
    assert sorted(names) == [SECOND, THIRD]
    status = json.loads(upgrade.run("upgrade status --json"))
    assert (status["reserved"], status["in_progress"]) == (SECOND, [SECOND, THIRD])


def test_next_waits_until_the_reserved_agent_has_passed(upgrade):
    upgrade.skip_to(f"reserved {FIRST}")
    wait = upgrade.begin("upgrade next", inventory=write_inventory(upgrade))
    upgrade.run(f"upgrade node {FIRST}", reports=upgrade.root / "other")
    ended = wait()
    assert ended.status == 0, ended.screen
    assert upgrade.events[-2:] == [f"node-passed {FIRST}", f"reserved {SECOND}"]


def test_next_is_not_done_while_an_agent_is_reserved(upgrade):
    upgrade.skip_to(f"node-passed {FIRST}", f"node-passed {SECOND}", f"reserved {THIRD}")
    inventory = write_inventory(upgrade, roll_node=0.1, roll_recovery=0.1)
    assert "have not passed yet" in upgrade.run("upgrade next", inventory=inventory, status=1)


def test_a_failure_releases_nothing_more_but_the_others_finish(upgrade):
    upgrade.skip_to(f"node-passed {FIRST}", f"reserved {SECOND}", f"node-failed {FIRST}")
    assert f"{FIRST} did not pass" in upgrade.run("upgrade next", status=1)
    upgrade.run(f"upgrade node {SECOND}")
    assert f"{FIRST} did not pass" in upgrade.run(f"upgrade next {THIRD}", status=1)


def test_a_gate_that_fails_beside_a_reserved_agent_only_defers(upgrade):
    upgrade.skip_to(f"node-passed {FIRST}", f"reserved {SECOND}")
    text = upgrade.run("upgrade next --no-wait", *PLUGIN, first="fail(roll)", status=1)
    assert f"{THIRD} cannot go yet" in text
    assert upgrade.events[-1] == f"reserved {SECOND}"


def test_before_changes_the_number_and_otherwise_keeps_it(upgrade):
    upgrade.run(BEFORE)
    assert upgrade.roll.parallel == 2
    upgrade.run(BEFORE, "--parallel=1")
    assert upgrade.roll.parallel == 1


def test_a_roll_with_parallel_1_has_no_settings(tmp_path):
    operator = Operator(tmp_path)
    operator.run(BEFORE, "--parallel=1")
    assert operator.roll.events[0].to_json()["type"] == "opened"


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        (f"{BEFORE} --parallel=0", "from 1 to 9999"),
        (f"{BEFORE} --parallel=25%", "from 1 to 9999"),
        ("maintenance before encryption-key --parallel=2", "one node at a time"),
        (f"maintenance before replace {FIRST} --parallel=2", "one node at a time"),
        ("upgrade next --parallel=2", "belongs to `before`"),
    ],
)
def test_parallel_is_refused_where_it_makes_no_sense(tmp_path, line, expected):
    assert expected in Operator(tmp_path).run(line, status=4)
