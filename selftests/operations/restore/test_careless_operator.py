"""Whatever operators do with the printed commands, the data stays safe and a way out is left.

They skip commands, repeat those of any earlier step in any order, ask for the way back without
taking it, reboot hosts, take over from each other, and reset etcd by hand. Commands also fail on
single nodes. The invariants are read from the lab, not from the suite. A restore that keeps a
survivor's data must also never produce a cluster that lacks the last write.

Other operators follow the advice exactly, while lost servers boot, lose power again, or are
replaced. Each command that a state prints must be accepted in that state, and must lead to an end.
"""

import os
import random
import re

import pytest

from rke2_acceptance.lab.components.nodes import power
from selftests.operations.restore import test_endings as endings
from selftests.operations.restore.harness import FIRST, SECOND, SERVER_DIR, THIRD, WITHOUT_API
from selftests.operations.restore.test_keep_data import (
    ACCEPTED,
    advance_database,
    get_member,
    write,
)

SEEDS = range(int(os.environ.get("RESTORE_SEEDS", "4")))


def list_databases(world):
    """Return every etcd database on the servers, wherever it was moved."""
    return {
        host.files.get_entry(path).content
        for host in world.control_planes
        for path in host.files.walk(SERVER_DIR)
        if path.endswith("member/snap/db")
    }


class CarelessOperators:
    def __init__(self, lab, generator, server):
        self.lab = lab
        self.generator = generator
        self.server = server
        self.printed = []
        self.old_cluster = lab.world.etcd[0]
        self.old_databases = list_databases(lab.world)
        self.attempt = lab.workspace.load()
        self.keeps_data = self.attempt.keeps_data
        self.source = {"snapshot": "", "keeps_data": True} if self.keeps_data else {}
        self.replacements = 0
        self.manual_resets = 0

    def require_safety(self):
        world = self.lab.world
        members = [host for host in world.control_planes if "etcd" in host.processes]
        running = {world.get_etcd_cluster(host).key for host in members}
        assert len(running) <= 1, "two clusters"
        for cluster in world.etcd:
            namespace = world.get_cluster_store(cluster).get("Namespace", "", "kube-system")
            assert namespace["metadata"]["uid"] == self.attempt.uid, "an empty cluster"
            last_write = world.get_cluster_store(cluster).get("Lease", "kube-system", "last-write")
            assert last_write or not self.keeps_data, "the survivor's data was lost"
        assert self.old_databases <= list_databases(world), "a database was lost"
        resets = len(world.etcd) - 1
        assert resets <= 1 + self.replacements, "a second reset without --replace"
        if resets:
            assert self.old_cluster.key not in running, "the old cluster runs after the reset"
            archives = self.lab.directory.glob("before-restore-*.tar")
            assert any(path.stat().st_size for path in archives), "nothing is off the servers"

    def act(self, commands):
        generator = self.generator
        chosen = [line for line in commands if generator.random() < 0.85]
        self.printed += commands
        chosen += generator.choices(self.printed, k=2)
        generator.shuffle(chosen)
        for line in chosen:
            host = self.lab.world.hosts[generator.choice(self.lab.cluster.nodes).name]
            self.run(line, host if generator.random() < 0.2 else None)
            # Until its guard is installed, nothing can keep a wiped server from founding a cluster.
            if generator.random() < 0.08 and host.files.exists("/var/lib/rke2-restore/current"):
                self.lab.call(power.schedule_reboot, self.lab.world, host)
            self.lab.pass_time(generator.choice([0.0, 0.3, 3.0]))
            self.require_safety()
        self.lab.pass_time()
        self.require_safety()

    def run(self, line, broken_host):
        """Run a line. On the broken host, a step fails at its start or halfway through."""
        if broken_host is None:
            self.lab.try_command(line)
            return
        path = f"/usr/bin/{self.generator.choice(['flock', 'mv', 'sync', 'systemd-run'])}"
        program = broken_host.files.get_entry(path)
        broken_host.files.add_binary(path, "false")
        self.lab.try_command(line)
        broken_host.files.put(path, program)

    def take_over(self):
        """Change the workstation. The colleague knows only the snapshot, and accepts nothing."""
        attempt_id = self.lab.workspace.load().id
        self.lab.hand_over(self.generator.choice(["first", "second"]))
        assert self.lab.begin(server=self.server, **self.source) == attempt_id

    def reset_by_hand(self):
        snapshot = f"{SERVER_DIR}/restore-{self.attempt.id}/snapshot"
        self.lab.on(self.server, f"mkdir -p {SERVER_DIR}/db/etcd")
        self.lab.on(
            self.server, f"rke2 server --cluster-reset --cluster-reset-restore-path={snapshot}"
        )
        self.manual_resets += 1

    def decide(self, stop):
        """Take the decision that a STOP names. A STOP that names none fails the test."""
        if risk := re.search(r'--accept="(regained-quorum)', stop.text):
            self.lab.accept(risk[1])
            return
        replaced = re.search(r'--replace="([\w-]+):', stop.text)
        assert replaced, f"no way out: {stop.text}"
        options = {"accepted": WITHOUT_API, "replaced": {replaced[1]: "as advised"}}
        server = "" if self.keeps_data else self.server
        result = self.lab.before(server=server, **options, **self.source)
        if self.keeps_data and "--snapshot=" in result.failures.get("snapshot", ""):
            # A reset that has failed has left no database in place, but the copy is still here.
            self.source = {"snapshot": self.attempt.snapshot_file}
            result = self.lab.before(server=self.server, **options, **self.source)
        assert not result.failures, result.text
        self.server = self.lab.workspace.load().server
        self.replacements += 1


@pytest.mark.thorough
@pytest.mark.parametrize("seed", SEEDS)
def test_no_order_of_printed_commands_endangers_the_cluster(lab, seed):
    generator = random.Random(seed)
    servers = [FIRST, SECOND, THIRD]
    lab.destroy_data(*generator.sample(servers, seed % 3))
    server = generator.choice(servers)
    lab.hand_over("first")
    lab.begin(server=server, accepted=WITHOUT_API)
    follow_carelessly(lab, seed, CarelessOperators(lab, generator, server))


@pytest.mark.thorough
@pytest.mark.parametrize("seed", SEEDS[::3])
def test_no_order_of_printed_commands_endangers_a_survivors_data(lab, seed):
    generator = random.Random(seed)
    other, survivor, lost = generator.sample([FIRST, SECOND, THIRD], 3)
    lab.on(other, "rke2-killall.sh")
    lab.pass_time()
    write(lab, "last-write")
    # For some seeds, a second database survives, which lacks that write.
    lab.destroy_data(*([lost] if seed % 5 in {0, 1} else [lost, other]))
    lab.hand_over("first")
    lab.begin(snapshot="", server="", keeps_data=True, accepted=WITHOUT_API)
    assert lab.workspace.load().server == survivor
    follow_carelessly(lab, seed, CarelessOperators(lab, generator, survivor))


def is_first_stop(result, operators):
    return "Stop RKE2" in result.headline and not operators.replacements


def follow_carelessly(lab, seed, operators):
    generator = operators.generator
    for _ in range(120):
        result = lab.step("next")
        is_recorded = result.observation.list_marked(lab.workspace.load().id, "record")
        if "was abandoned" in result.text:
            result = lab.step("abandon")
        elif seed % 4 == 3 and "Reset etcd" in result.headline and not operators.replacements:
            # Both the reset and its cancellation are now among the printed commands.
            result.commands += lab.step("abandon").commands
            lab.begin(server=operators.server, **operators.source)
        elif seed % 4 == 2 and "Reset etcd" in result.headline and not operators.manual_resets:
            operators.reset_by_hand()
        elif operators.keeps_data and seed % 4 == 0 and is_first_stop(result, operators):
            # The member applies more of its log between the copy and its stop.
            advance_database(lab, operators.server)
        elif is_recorded and generator.random() < 0.2:
            operators.take_over()
        commands = result.commands or [line for label, line in result.rows if label == "retry"][1:]
        if commands or "do nothing until" in result.text:
            operators.act(commands)
        elif result.failures:
            operators.decide(result)
        else:
            break
    assert result.headline.startswith(("No action is left", "No restore is open")), result.text
    for line in generator.sample(operators.printed, len(operators.printed)):
        lab.try_command(line)
    lab.pass_time()
    operators.require_safety()
    if "No action is left" in result.text:
        operators.take_over()
        assert not lab.step("next").commands
        assert all(map(lab.world.is_api_ready, lab.world.control_planes))


class ObedientOperators:
    """They choose at random among whatever a step offers, and do nothing else."""

    def __init__(self, lab, generator):
        self.lab = lab
        self.generator = generator
        self.step = "next"
        self.has_accepted_loss = False
        self.has_seen_late_write = False

    @property
    def powered_off(self):
        return list(self.lab.world.faults.late_servers)

    def list_restored_members(self):
        """Return the servers that the lab's restored etcd has, unless it was overwritten."""
        world = self.lab.world
        is_restored = world.etcd[0].key.startswith("reset") and self.lab.workspace.load().has_reset
        return {member.node for member in world.etcd[0].members} if is_restored else set()

    def disturb(self, event):
        """Let something happen to the servers that are off."""
        if event == "boot" and self.powered_off:
            endings.boot(self.lab)
            if len(self.lab.world.etcd) == 1:
                write(self.lab, "late-write")
                self.has_seen_late_write = True
                result = self.lab.step(self.generator.choice(["next", "status"]))
                assert result.failures
                if self.generator.random() < 0.7:
                    endings.cut_power(self.lab, *endings.PAIR)
        elif event == "replace" and self.lab.world.is_api_ready(self.lab.world.hosts[FIRST]):
            for name in self.powered_off:
                endings.join_empty_machine(self.lab, name)

    def list_choices(self, result):
        """Return a function for each way on that a stop has printed."""
        text = "\n".join(result.failures.values())
        choices = []
        if way_back := re.search("`rke2-acceptance (restore abandon --back[^`]*)`", text):
            choices.append(lambda: self.abandon(way_back[1]))
        if '--accept="lost-writes' in text:
            choices.append(self.accept_loss)
        if endings.list_printed(result, "before"):
            choices.append(lambda: self.restore_again(result))
        if endings.list_printed(result, "abandon"):
            choices.append(lambda: self.abandon("restore abandon"))
        if names := re.findall(r"power it off, or [^`]*`--back=([\w-]+)`", text):
            assert self.list_restored_members().isdisjoint(names), text
            choices.append(lambda: endings.cut_power(self.lab, *names))
            choices.append(lambda: self.run("next", back=tuple(names)))
        if off := re.findall(r'if it is wiped, add `--destroyed="([\w-]+)', text):
            destroyed = dict.fromkeys(off, "it is wiped")
            choices.append(
                lambda: self.lab.step("after", destroyed=destroyed, authorized_by="Lead")
            )
            choices.append(lambda: self.boot_one(off[0]))
        if "`rke2-acceptance restore next` prints" in text or "do nothing until" in text:
            choices.append(self.lab.pass_time)
        return choices

    def obey(self, result):
        """Run an action, which may neither fail nor touch a member of the restored etcd."""
        protected = self.list_restored_members()
        for node, step, *arguments in result.steps:
            assert not (step in {"stop", "set-aside"} and node in protected)
            assert not (step == "delete-node" and arguments[0] in protected)
            if step == "reset" and self.has_seen_late_write:
                assert self.has_accepted_loss
        self.lab.obey(result)

    def run(self, step, **options):
        self.obey(self.lab.step(step, **options))

    def abandon(self, line):
        if "--back" in line:
            endings.boot(self.lab)
        self.step = "abandon"
        self.obey(endings.run_printed(self.lab, line))

    def accept_loss(self):
        self.has_accepted_loss = True
        self.obey(self.lab.accept("lost-writes"))

    def boot_one(self, name):
        self.lab.call(endings.late_boot.boot_late_server, self.lab.world, name)
        self.run("next", back=(name,))

    def restore_again(self, result):
        (line,) = endings.list_printed(result, "before")
        self.obey(endings.run_printed(self.lab, line))

    def follow(self, events):
        """Go on until the restore has ended. `events` has what happens before which action."""
        for number in range(60):
            if self.step == "next":
                self.disturb(events.get(number))
            result = self.lab.step(self.step)
            if result.headline == "No action is left.":
                result = self.lab.step("after")
            if result.commands:
                self.obey(result)
            elif result.headline.startswith(("The cluster is restored", "No restore is open")):
                return
            else:
                choices = self.list_choices(result)
                assert choices, f"no way out: {result.text}"
                self.generator.choice(choices)()
        raise AssertionError(f"no end: {result.text}")


@pytest.mark.thorough
@pytest.mark.parametrize("seed", SEEDS)
def test_every_state_has_an_exit_that_runs_as_printed(lab, seed):
    generator = random.Random(seed)
    if seed % 2:
        get_member(lab, FIRST).id = endings.get_restored_id(lab)
    declaration = generator.choice(["off", "destroyed"])
    options = {declaration: endings.cut_power(lab, *endings.PAIR)}
    accepted = ACCEPTED | {"reused-ids": "they are unplugged"}
    lab.begin(snapshot="", server="", keeps_data=True, accepted=accepted, **options)
    # The reset is the fifth action, and the ninth is the last.
    events = {generator.randrange(2, 5): generator.choice(["boot", None])}
    events[generator.randrange(6, 9)] = generator.choice(["boot", "replace"])
    operators = ObedientOperators(lab, generator)
    operators.follow(events)
    lab.pass_time(10.0)
    world = lab.world
    running = [host for host in world.control_planes if host.name not in operators.powered_off]
    assert all(map(world.is_api_ready, running))
    assert len({id(world.get_host_store(host)) for host in running}) == 1
    assert not world.faults.stale_kubelets
    if operators.has_seen_late_write and not operators.has_accepted_loss:
        assert endings.has_object(lab, "late-write")
