"""Whatever an operator does with the printed commands, the cluster and its data stay safe.

The operator skips commands, repeats those of any earlier step in any order, asks for the way back
without taking it, and reboots hosts. The invariants are read from the lab, not from the suite.
"""

import os
import random

import pytest

from rke2_acceptance.lab.components.nodes import power
from selftests.restore.harness import FIRST, SECOND, SERVER_DIR, THIRD, WITHOUT_API

SEEDS = range(int(os.environ.get("RESTORE_SEEDS", "4")))


def list_databases(world):
    """Return the content of every etcd database on the servers, wherever it was moved."""
    return {
        host.files.read(path)
        for host in world.control_planes
        for path in host.files.walk(SERVER_DIR)
        if path.endswith("member/snap/db")
    }


class CarelessOperator:
    def __init__(self, lab, generator):
        self.lab = lab
        self.generator = generator
        self.printed = []
        self.old_cluster = lab.world.etcd[0]
        self.old_databases = list_databases(lab.world)
        self.attempt = lab.workspace.load()

    def require_safety(self):
        world = self.lab.world
        members = [host for host in world.control_planes if "etcd" in host.processes]
        running = {world.get_etcd_cluster(host).key for host in members}
        assert len(running) <= 1, "two clusters"
        for cluster in world.etcd:
            namespace = world.get_cluster_store(cluster).get("Namespace", "", "kube-system")
            assert namespace["metadata"]["uid"] == self.attempt.uid, "an empty cluster"
        assert self.old_databases <= list_databases(world), "a database was lost"
        assert len(world.etcd) <= 2, "a second reset"
        if len(world.etcd) == 2:
            assert self.old_cluster.key not in running, "the old cluster runs after the reset"
            archives = self.lab.directory.glob("before-restore-*.tar")
            assert any(path.stat().st_size for path in archives), "nothing is off the servers"

    def act(self, commands):
        generator = self.generator
        chosen = [line for line in commands if generator.random() < 0.8]
        self.printed += commands
        chosen += generator.choices(self.printed, k=4)
        generator.shuffle(chosen)
        for line in chosen:
            self.lab.try_command(line)
            if generator.random() < 0.08:
                self.reboot(generator.choice(self.lab.cluster.nodes).name)
            self.lab.pass_time(generator.choice([0.0, 0.3, 3.0]))
            self.require_safety()
        self.lab.pass_time()
        self.require_safety()

    def reboot(self, name):
        host = self.lab.world.hosts[name]
        # Until its guard is installed, nothing can keep a wiped server from founding a cluster.
        if host.files.exists("/var/lib/rke2-restore/current"):
            self.lab.call(power.schedule_reboot, self.lab.world, host)


@pytest.mark.thorough
@pytest.mark.parametrize("seed", SEEDS)
def test_no_order_of_printed_commands_endangers_the_cluster(lab, seed):
    generator = random.Random(seed)
    servers = [FIRST, SECOND, THIRD]
    lab.destroy_data(*generator.sample(servers, seed % 3))
    options = {"server": generator.choice(servers), "accepted": WITHOUT_API}
    lab.begin(**options)
    operator = CarelessOperator(lab, generator)
    wavers = seed % 4 == 3
    for _ in range(80):
        result = lab.step("next")
        if "was abandoned" in result.text:
            result = lab.step("abandon")
        elif wavers and "Reset etcd" in result.headline:
            # Both the reset and its cancellation are now among the printed commands.
            result.commands += lab.step("abandon").commands
            lab.begin(**options)
        operator.act(result.commands)
        if not result.commands:
            break
    ends = ("No action is left", "No restore is open", "stays guarded", "without an exit status")
    assert any(end in result.text for end in ends), result.text
    for line in generator.sample(operator.printed, len(operator.printed)):
        lab.try_command(line)
    lab.pass_time()
    operator.require_safety()
    if "No action is left" in result.text:
        assert all(map(lab.world.is_api_ready, lab.world.control_planes))
