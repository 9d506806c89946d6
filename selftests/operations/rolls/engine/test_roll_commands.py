"""The commands of a roll, each in its own process, with stand-ins for the gates and the cluster."""

import json
import shutil
import subprocess
import sys
import xml.etree.ElementTree as ET
from pathlib import Path

import pytest

from rke2_acceptance.cli.rolls import to_pytest_arguments
from rke2_acceptance.procedures.rolls.events import RollEvent
from rke2_acceptance.procedures.rolls.state import replay_events
from selftests.project.tree import ROOT
from selftests.session.suite import WETOPI, begin, environment, log_lines

pytestmark = pytest.mark.thorough


BEFORE = "upgrade before --to=v1.36.4+rke2r1"
RESTART = "maintenance before restart rke-cp01 rke-cp02"


class Operator:
    """Runs commands against one fake cluster, and reads what they left on its admin host."""

    def __init__(self, root):
        self.root, self.reports = root, root / "reports"
        self.state = root / "wetopi-ops01" / ".rke2-acceptance" / "wetopi"

    def begin(self, line, *more, first="", identity="1", reports=None, inventory=WETOPI):
        command, *arguments = line.split()
        settings = {"root": str(self.root), "identity": identity, "first": first}
        return begin(
            *("-p", "selftests.operations.rolls.engine.fake_cluster", f"--inventory={inventory}"),
            f"--reports={reports or self.reports}",
            *to_pytest_arguments(command, [*arguments, *more]),
            FAKE_CLUSTER=json.dumps(settings),
            limit=60,
        )

    def run(self, line, *more, status=0, **settings):
        ended = self.begin(line, *more, **settings)()
        assert ended.status == status, ended.screen
        return ended.text

    def skip_to(self, *events, data=()):
        """Add events such as `reserved rke-cp01` as another run would, without a process."""
        for text in events:
            kind, node = text.split()
            number = len(self.roll.events) + 1
            event = self.roll.events[0].to_json() | {"type": kind, "node": node, "data": dict(data)}
            content = json.dumps({"number": number, "event": event | {"run": f"run-{number}"}})
            (self.state / "roll" / f"{number:08}.json").write_text(content + "\n")

    @property
    def roll(self):
        paths = sorted(self.state.glob("roll/*.json"))
        return replay_events(RollEvent.from_json(json.loads(p.read_text())["event"]) for p in paths)

    @property
    def events(self):
        return [f"{event.type} {event.node or ''}".strip() for event in self.roll.events]


@pytest.fixture
def operator(tmp_path):
    return Operator(tmp_path)


@pytest.fixture(scope="module")
def opened(tmp_path_factory):
    operator = Operator(tmp_path_factory.mktemp("opened"))
    operator.run(BEFORE, first="roll.baseline['replicas'] = 3")
    return operator


@pytest.fixture
def upgrade(operator, opened):
    """Return an operator whose cluster has an open upgrade, and whose own log is still empty."""
    shutil.copytree(opened.state, operator.state)
    return operator


def pass_all(operator):
    operator.skip_to(*(f"node-passed {name}" for name in operator.roll.nodes))


def test_a_second_upgrade_in_one_log_inherits_nothing(upgrade):
    first_id = upgrade.roll.id
    upgrade.run("upgrade node rke-cp01")
    pass_all(upgrade)
    assert "The roll is complete" in upgrade.run("upgrade after")
    assert "was completed" in upgrade.run("upgrade next", status=4)
    upgrade.run("upgrade before --to=v1.37.1-rke2r1")
    assert upgrade.roll.id != first_id
    assert upgrade.roll.target == "v1.37.1+rke2r1"
    assert "remaining: rke-cp01" in upgrade.run("upgrade after", status=1)
    assert upgrade.events == ["opened"]
    lines = log_lines(upgrade.reports, "wetopi")
    assert {(line["procedure"], line["instance"]) for line in lines} == {
        ("upgrade", first_id),
        ("upgrade", upgrade.roll.id),
    }
    assert [step["step"] for step in lines[0]["graph"]] == ["before", "next", "node", "after"]


def test_a_server_that_fails_after_the_others_have_passed_blocks_after(upgrade):
    pass_all(upgrade)
    upgrade.run("upgrade node rke-cp01", first="fail(roll)", status=1)
    assert "rke-cp01 did not pass its gates" in upgrade.run("upgrade after", status=1)
    assert upgrade.roll.is_open
    upgrade.run("upgrade node rke-cp01")
    upgrade.run("upgrade after")


def test_one_roll_is_open_and_before_resumes_it_with_its_baseline(upgrade):
    roll_id = upgrade.roll.id
    assert "One roll is open" in upgrade.run("upgrade before --to=v1.36.5+rke2r1", status=4)
    assert "upgrade status" in upgrade.run(RESTART, status=4)
    upgrade.run(BEFORE, first="fail(roll)", status=1)
    assert "`before` did not pass" in upgrade.run("upgrade next", status=1)
    upgrade.run(BEFORE, first="assert roll.baseline == {'replicas': 3} and not roll.is_opening")
    assert (upgrade.roll.id, upgrade.events[-1]) == (roll_id, "before-passed")


def test_abandon_works_without_the_api_and_says_what_it_could_not_do(upgrade):
    upgrade.skip_to("reserved rke-cp01")
    text = upgrade.run("upgrade abandon", "--reason=the window has closed", identity=None)
    assert "could not be removed" in text
    assert "possibly still being changed: rke-cp01" in text
    assert upgrade.roll.events[-1].data == {"reason": "the window has closed"}


def test_only_one_of_two_pipelines_gets_the_node(upgrade):
    # Both have read the state before either reserves.
    waits = [
        upgrade.begin("upgrade next", first="meet(2)", reports=upgrade.root / name) for name in "ab"
    ]
    winner, loser = sorted((wait() for wait in waits), key=lambda ended: ended.status)
    assert (winner.status, loser.status) == (0, 1)
    assert "rke-cp01" in winner.screen.splitlines()
    assert "rke-cp01" not in loser.screen.splitlines()
    assert "another run changed the roll" in loser.text
    assert upgrade.events == ["opened", "reserved rke-cp01"]


def test_next_writes_only_the_name_to_stdout(upgrade):
    def run_next():
        settings = {"root": str(upgrade.root), "identity": "1", "first": ""}
        arguments = ["-p", "selftests.operations.rolls.engine.fake_cluster", "-m", "upgrade_next"]
        arguments += [f"--inventory={WETOPI}", f"--reports={upgrade.reports}"]
        process = subprocess.run(
            [sys.executable, "-m", "pytest", "-p", "no:cacheprovider", *arguments],
            cwd=ROOT,
            env=environment(FAKE_CLUSTER=json.dumps(settings)),
            capture_output=True,
            text=True,
            check=True,
        )
        return process.stdout

    assert run_next() == "rke-cp01\n"
    pass_all(upgrade)
    assert run_next() == ""


def test_a_playbook_goes_on_after_watch_has_completed_the_roll(upgrade):
    pass_all(upgrade)
    upgrade.skip_to("completed rke-cp01", data={"by_watch": True})
    assert "has completed the roll" in upgrade.run("upgrade after")
    upgrade.run("upgrade next rke-cp01", status=4)


def test_another_workstation_continues_the_roll(upgrade):
    upgrade.skip_to("reserved rke-cp01")
    assert "--resume" in upgrade.run("upgrade next rke-cp01", status=1)
    junit = upgrade.root / "junit.xml"
    upgrade.run("upgrade node rke-cp01", f"--junitxml={junit}")
    lines = log_lines(upgrade.reports, "wetopi")
    logged = [RollEvent.from_json(event) for line in lines for event in line.get("roll_events", ())]
    assert logged == upgrade.roll.events
    assert [case.get("name") for case in ET.parse(junit).iter("testcase")] == [
        f"test_{name}[rke-cp01]" for name in ("state", "first", "second")
    ]
    assert json.loads(upgrade.run("upgrade status --json"))["nodes"]["rke-cp01"] == "passed"


def test_node_waits_for_a_bastion_that_reboots_before_the_pass_is_stored(upgrade):
    inventory = upgrade.root / "quick.yaml"
    inventory.write_text(Path(WETOPI).read_text() + "limits: {roll_poll: 0.05}\n")
    reboot = "run.client.lost_responses = 3"
    upgrade.skip_to("reserved rke-cp01")
    assert "trying again" in upgrade.run("upgrade node rke-cp01", first=reboot, inventory=inventory)
    assert upgrade.events == ["opened", "reserved rke-cp01", "node-passed rke-cp01"]


BREAK_LOG = "run.ledger.path.unlink(); run.ledger.path.mkdir()"


@pytest.mark.parametrize(
    ("line", "settings", "status", "expected"),
    [
        ("upgrade next", {"first": "interrupt()"}, 2, "interrupted by SIGTERM"),
        ("upgrade node rke-cp01", {"first": BREAK_LOG}, 3, "cannot be written"),
        ("upgrade node rke-cp01", {"identity": "2"}, 1, "this is not the cluster"),
        ("upgrade next", {"identity": None}, 1, "cannot be identified"),
        ("upgrade next", {"first": "run.drills.locks.set_latch('x')"}, 1, "set the latch"),
        ("upgrade node rke-cp02", {"first": "fail(roll)"}, 1, "it is broken"),
        ("upgrade node rke-cp2", {}, 4, "Did you mean rke-cp02?"),
        ("upgrade node rke-cp01 -k first", {}, 4, "only as a whole"),
        ("upgrade next --override-ini=python_files=test_next.py", {}, 4, "only as a whole"),
    ],
)
def test_a_step_that_was_not_decided_changes_nothing(upgrade, line, settings, status, expected):
    assert expected in upgrade.run(line, status=status, **settings)
    assert upgrade.events == ["opened"]


def test_a_stop_file_or_a_lock_stops_the_roll_but_its_own_lock_does_not(upgrade):
    (upgrade.state / "STOP").write_text("wait for me")
    assert "wait for me" in upgrade.run("upgrade next", status=1)
    (upgrade.state / "STOP").unlink()
    (upgrade.state / "lock").mkdir()
    (upgrade.state / "lock" / "owner").write_text(json.dumps({"name": "Ana"}))
    assert "Ana holds the drill lock" in upgrade.run("upgrade next", status=1)
    (upgrade.state / "lock" / "owner").write_text(json.dumps({"roll": upgrade.roll.id}))
    upgrade.run("upgrade next")


def test_an_inventory_with_other_nodes_is_refused(upgrade):
    inventory = upgrade.root / "renamed.yaml"
    inventory.write_text(Path(WETOPI).read_text().replace("rke-platform03", "rke-platform09"))
    text = upgrade.run("upgrade next", inventory=inventory, status=4)
    assert "lacks rke-platform03 and adds rke-platform09" in text


def test_an_acceptance_covers_only_its_object_and_stays_visible(operator):
    accept = "--accept=before.first=ns/a: it is like that by design"
    operator.run(RESTART, accept, first="fail(roll, 'ns/a', 'ns/b')", status=1)
    assert operator.roll is None
    operator.run(RESTART, accept, first="fail(roll, 'ns/a')")
    text = operator.run("maintenance next", first="fail(roll, 'ns/a')")
    assert "accepted (it is like that by design): ns/a: it is broken" in text
    assert "cannot be accepted" in operator.run(RESTART, "--accept=before.second: no", status=4)


def test_a_damaged_state_is_reported_and_the_printed_repair_works(upgrade):
    upgrade.skip_to("reserved rke-cp01")
    (upgrade.state / "roll" / "00000002.json").write_text("")
    text = upgrade.run("upgrade node rke-cp01", status=1)
    assert "00000002.json is empty" in text
    assert "abandon --reason='its state was damaged' --inventory" in text
    upgrade.run("upgrade abandon", "--reason=its state was damaged")
    upgrade.run(BEFORE)
    assert upgrade.events == ["opened"]
