"""The lock, the latch and the STOP file, with their commands running in a real shell."""

import json
import os
import stat
import subprocess
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.drills.locks import DrillLocks, DrillRefusedError
from selftests.components.world import Reply, World, build_result, wetopi
from selftests.drills.refusals.harness import FAILURE, NO_RESPONSE, Hosts
from selftests.drills.test_refusals import SERVER, make_cluster


@dataclass
class AdminHost(World):
    """A caching client that runs commands in a temporary home directory.

    Attributes:
        loses_input: Whether a command's input is lost, as when the connection drops.
        loses_response: Whether the response to a command is lost after it has run.
    """

    home: Path = field(default_factory=Path)
    loses_input: bool = False
    loses_response: bool = False

    @property
    def directory(self):
        return self.home / ".rke2-acceptance" / self.cluster.name

    @property
    def owner(self):
        return json.loads((self.directory / "lock/owner").read_text())["run"]

    def write(self, name, text=""):
        path = self.directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)

    def give_lock_to(self, run):
        self.write("lock/owner", json.dumps({"run": run, "name": "Bea"}))

    def _answer(self, request):
        ended = subprocess.run(
            ["sh", "-c", request.command],
            input=b"" if self.loses_input else request.stdin or b"",
            env={"HOME": str(self.home), "PATH": os.environ["PATH"], "LC_ALL": "C"},
            capture_output=True,
            umask=0o022,
            check=False,
        )
        reply = Reply(ended.stdout.decode(), ended.stderr.decode(), ended.returncode)
        return build_result(request, NO_RESPONSE if self.loses_response else reply)


@pytest.fixture
def host(tmp_path):
    return AdminHost(wetopi(), home=tmp_path)


@pytest.fixture
def locks(host):
    return DrillLocks(host.cluster, host, {"run": "me"})


def test_the_latch_of_a_plain_drill_blocks_every_drill_but_that_one(locks):
    locks.set_drill_latch("shop.1[agent-1]", "me")
    assert locks.require_no_latch_or_stop("shop.1[agent-1]") == {"latch"}
    for other in (None, "shop.1", "shop.1[agent-2]"):
        with pytest.raises(DrillRefusedError, match="has started and has not passed"):
            locks.require_no_latch_or_stop(other)
    locks.set_latch("shop.1[agent-1]: the undo failed")
    with pytest.raises(DrillRefusedError, match="the undo failed"):
        locks.require_no_latch_or_stop("shop.1[agent-1]")


@pytest.mark.parametrize(
    ("flag", "reason"),
    [("latch", "an earlier drill set the latch"), ("STOP", "a colleague stopped the drills")],
)
def test_a_flag_blocks_drills_as_soon_as_it_is_set(host, locks, flag, reason):
    assert locks.require_no_latch_or_stop() == frozenset()
    host.write(flag, "the reason")
    with pytest.raises(DrillRefusedError, match=f"{reason}.*the reason"):
        locks.require_no_latch_or_stop()


@pytest.mark.parametrize(
    "use_lock",
    [DrillLocks.lock, DrillLocks.unlock, lambda locks: locks.take_over("dead")],
    ids=["lock", "unlock", "take over"],
)
def test_the_lock_belongs_to_one_run_and_not_to_its_operator_or_workstation(host, use_lock):
    owner = {"name": "Bea", "operator": "bea", "host": "laptop", "gates": ["X.1"]}
    DrillLocks(host.cluster, host, owner | {"run": "first"}).lock()
    second = DrillLocks(host.cluster, host, owner | {"run": "second"})
    with pytest.raises(DrillRefusedError):
        use_lock(second)
    assert host.owner == "first"
    assert not second.locked


def test_the_latch_blocks_drills_until_it_is_cleared(host, locks):
    locks.set_latch("the undo failed")
    assert stat.S_IMODE(host.directory.stat().st_mode) == 0o700
    with pytest.raises(DrillRefusedError, match="the undo failed"):
        locks.require_no_latch_or_stop()
    locks.clear_latch()
    assert locks.require_no_latch_or_stop() == frozenset()


@pytest.mark.parametrize(
    "reply",
    [
        Reply(stderr="ls: cannot open directory: Permission denied", rc=2),
        Reply(stderr="sh: ls: No such file or directory", rc=127),
        NO_RESPONSE,
    ],
)
def test_flags_that_cannot_be_read_do_not_count_as_absent(hosts, context, reply):
    hosts.intercept("ls -1", reply)
    for check in (context.locks.require_no_latch_or_stop, context.locks.require_no_stop_file):
        with pytest.raises(InconclusiveError):
            check()


@pytest.mark.parametrize(
    ("action", "message"),
    [
        (DrillLocks.lock, "cannot take the lock"),
        (DrillLocks.force_unlock, "cannot release the lock"),
        (DrillLocks.clear_latch, "cannot clear the latch"),
        (lambda locks: locks.set_latch("why"), "cannot set the latch"),
    ],
)
def test_a_failed_command_does_not_count_as_done(hosts, context, action, message):
    hosts.intercept("", FAILURE)
    with pytest.raises(InconclusiveError, match=f"{message}.*it did not work"):
        action(context.locks)


def test_a_run_can_take_its_own_lock_again_and_release_it(host, locks):
    locks.lock()
    locks.lock()
    assert locks.locked
    assert host.owner == "me"
    assert stat.S_IMODE(host.directory.stat().st_mode) == 0o700
    locks.unlock()
    assert not locks.locked
    assert list(host.directory.iterdir()) == []


@pytest.mark.parametrize("owner", ['{"run": "another"}', "", "not JSON", '["me"]', "{}"])
def test_a_lock_that_is_not_known_to_be_ours_is_neither_taken_nor_released(host, locks, owner):
    host.write("lock/owner", owner)
    with pytest.raises(DrillRefusedError, match="holds the drill lock"):
        locks.lock()
    assert not locks.locked
    with pytest.raises(DrillRefusedError, match="no longer holds the lock"):
        locks.unlock()
    assert (host.directory / "lock/owner").read_text() == owner


def test_a_lock_that_changed_hands_is_not_released(host, locks):
    locks.lock()
    assert locks.read_lock_owner() == {"run": "me"}
    host.give_lock_to("another")
    with pytest.raises(DrillRefusedError, match="no longer holds the lock"):
        locks.unlock()
    assert host.owner == "another"


def test_a_lock_that_someone_else_released_needs_no_release(locks):
    locks.locked = True
    locks.unlock()
    assert not locks.locked


@pytest.mark.parametrize("dead_run", [None, "dead"])
def test_a_run_that_gets_no_response_assumes_that_it_must_release_the_lock(host, locks, dead_run):
    host.loses_response = True
    if dead_run:
        host.give_lock_to(dead_run)
    with pytest.raises(InconclusiveError, match="no response"):
        locks.take_over(dead_run) if dead_run else locks.lock()
    assert host.owner == "me"
    assert locks.locked


def test_the_lock_of_a_dead_run_is_taken_over(host, locks):
    host.give_lock_to("dead")
    locks.take_over("dead")
    assert host.owner == "me"
    assert locks.locked


@pytest.mark.parametrize("holder", ["another", "dead-2"])
def test_a_lock_that_a_live_run_has_taken_since_is_not_taken_over(host, locks, holder):
    host.give_lock_to(holder)
    with pytest.raises(DrillRefusedError, match="Bea holds the drill lock"):
        locks.take_over("dead")
    assert host.owner == holder
    assert not locks.locked


def test_only_one_of_two_runs_takes_over_the_same_lock(host, locks):
    host.give_lock_to("dead")
    DrillLocks(host.cluster, host, {"run": "faster"}).take_over("dead")
    # This is the state in which the faster run has created its marker but not yet its owner file.
    host.give_lock_to("dead")
    with pytest.raises(DrillRefusedError, match="holds the drill lock"):
        locks.take_over("dead")
    assert host.owner == "dead"


def test_a_takeover_that_loses_its_input_does_not_erase_the_owner(host, locks):
    host.give_lock_to("dead")
    host.loses_input = True
    with pytest.raises(DrillRefusedError, match="holds the drill lock"):
        locks.take_over("dead")
    assert host.owner == "dead"


def test_without_a_bastion_the_flags_are_read_as_root():
    hosts = Hosts(make_cluster(SERVER))
    hosts.say("n1", "sudo -n sh -c 'ls -1 /var/lib/rke2-acceptance'", Reply("roll\n"))
    assert hosts.build_context().locks.list_flags() == {"roll"}
