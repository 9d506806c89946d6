"""How long a wait of a roll lasts and what it shows, with a clock that only sleeps advance."""

import json
import os
import pty
import signal
import subprocess
import sys
from itertools import chain, count, cycle, repeat
from types import SimpleNamespace

import pytest

from rke2_acceptance.cluster.queries.findings import Finding, require_no_findings
from rke2_acceptance.cluster.queries.polling import WaitPolicy, check_eventually
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.session.rolls.waits import RollWait
from selftests.operations.rolls.engine.test_roll_commands import opened, operator, upgrade  # noqa: F401
from selftests.project.tree import ROOT
from selftests.session.suite import WETOPI, environment, log_lines


class Waiter:
    """Waits through a pipe for 600 s, up to a maximum, with one sample every 100 s."""

    def __init__(self, maximum=14400):
        self.maximum = maximum
        self.now = 0.0
        self.lines = []
        live = SimpleNamespace(is_tty=False, print_notice=self.lines.append, clear=lambda: None)
        self.run = SimpleNamespace(live=live, current=SimpleNamespace(key="next.addons[a]"))

    def sleep(self, seconds):
        self.now += seconds

    def wait(self, observe, until, *, within, every, description, shared):
        clock = {"clock": lambda: self.now, "sleep": self.sleep}
        wait = RollWait(self.run, description, within, self.maximum, **clock)
        return wait.poll(observe, until, every)

    def require(self, samples, every=100):
        def check():
            if isinstance(sample := next(samples), Exception):
                raise sample
            return tuple(sample)

        policy = WaitPolicy("roll", 600, every)
        require_no_findings(check_eventually(check, self.wait, policy, "the add-ons are ready"))


def rollout(outdated, unavailable=0, name="nginx"):
    remaining = {"outdated pods": outdated, "unavailable pods": unavailable}
    return [Finding("it is rolling out", where=name, remaining=remaining)]


def test_a_rollout_that_takes_four_minutes_for_each_of_twenty_nodes_passes():
    waiter = Waiter()
    samples = chain.from_iterable(repeat(rollout(left), 48) for left in range(20, 0, -1))
    waiter.require(chain(samples, [[]]), every=5)
    assert waiter.now == 20 * 240
    assert len(waiter.lines) < 25
    assert waiter.lines[0] == (
        "next.addons[a]: waiting (0 s of 600 s) until the add-ons are ready; "
        "last observed: nginx: it is rolling out (outdated pods: 20)"
    )


def test_a_rollout_that_begins_during_the_wait_is_followed():
    samples = [rollout(0, 1), *(rollout(left, 1) for left in range(30, 0, -1)), []]
    waiter = Waiter()
    waiter.require(iter(samples))
    assert waiter.now == 3100


@pytest.mark.parametrize(
    ("samples", "seconds"),
    [
        pytest.param(lambda: repeat(rollout(3)), 600, id="stuck"),
        pytest.param(lambda: ([f"down for {age} s"] for age in count()), 600, id="ages"),
        pytest.param(lambda: (rollout(left) for left in count(1)), 600, id="gets worse"),
        pytest.param(lambda: (rollout(1, name=f"job-{n}") for n in count()), 600, id="churns"),
        pytest.param(lambda: cycle([rollout(3), rollout(2)]), 700, id="a count flaps"),
        pytest.param(lambda: cycle([["a", "b"], ["a"], ["b"]]), 700, id="findings flap"),
        pytest.param(lambda: cycle([["a", "b"], InconclusiveError("away")]), 600, id="unreachable"),
    ],
)
def test_what_does_not_advance_does_not_extend_the_wait(samples, seconds):
    waiter = Waiter()
    with pytest.raises(CheckFailedError):
        waiter.require(samples())
    assert waiter.now == seconds


def test_the_failure_says_how_long_the_wait_lasted_and_why_it_ended():
    with pytest.raises(CheckFailedError, match="13 min 20 s, 9 attempts, no progress in the last"):
        Waiter().require(chain([rollout(5), rollout(4)], repeat(rollout(3))))
    waiter = Waiter(maximum=3600)
    with pytest.raises(CheckFailedError, match=r"1 h 00 min.*limits\.roll_wait_max"):
        waiter.require(rollout(left) for left in range(1000, 0, -1))
    assert waiter.now == 3600


WAIT = (
    "roll.require_eventually(lambda _: [Finding('2 pods are \\x1b[2Jdown', where='ns/db')], "
    "description='the database is up', within=600)"
)


@pytest.mark.thorough
@pytest.mark.parametrize("create_channel", [pty.openpty, os.pipe], ids=["terminal", "pipe"])
def test_a_wait_names_its_gate_and_observation_also_after_ctrl_c(upgrade, create_channel):  # noqa: F811
    reader, writer = create_channel()
    settings = {"root": str(upgrade.root), "identity": "1", "first": WAIT}
    arguments = ["-p", "selftests.operations.rolls.engine.fake_cluster", "-m", "upgrade_next"]
    arguments += [f"--inventory={WETOPI}", f"--reports={upgrade.reports}"]
    with subprocess.Popen(
        [sys.executable, "-m", "pytest", "-p", "no:cacheprovider", *arguments],
        cwd=ROOT,
        env=environment(FAKE_CLUSTER=json.dumps(settings)),
        stdout=subprocess.PIPE,
        stderr=writer,
    ) as process:
        os.close(writer)
        shown = b""
        while b"pods are" not in shown:
            chunk = os.read(reader, 4096)
            assert chunk, shown
            shown += chunk
        process.send_signal(signal.SIGINT)
        assert process.stdout.read() == b""
    ending = " ".join(os.read(reader, 65536).decode().split())
    os.close(reader)
    assert process.returncode == 2
    assert b"next.first[rke-cp01]: waiting (0 s of 600 s) until the database is up" in shown
    assert b"\x1b[2J" not in shown
    expected = "waiting until the database is up; last observed: ns/db: 2 pods are"
    assert expected in ending
    gates = [line for line in log_lines(upgrade.reports, "wetopi") if line["kind"] == "gate"]
    assert expected in gates[-1]["summary"]
    assert upgrade.events == ["opened"]
