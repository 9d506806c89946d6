"""A running lab with an inventory that its operator maintains, who does what the suite advises."""

import asyncio
import re
import shlex
import threading
from contextlib import contextmanager
from dataclasses import replace

import yaml

from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.lab.cluster.manager import ClusterManager
from rke2_acceptance.lab.components.rolls.registry import CONTROL_LINES
from rke2_acceptance.lab.model.layout import CILIUM_VERSION
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.server import Lab, LabSettings
from rke2_acceptance.records.applylog.state.log_state import LogReader
from selftests.project.tree import ROOT
from selftests.session.suite import begin

_COMMAND = re.compile(r"(?m)(?<![\w/.`-])(?:pytest|rke2-acceptance) ((?:-|'-).*)$")
_PIN = re.compile(r"set\s+`([\w-]+):\s+(\S+)`")
_MAX_STEPS = 25
_LIMITS = {
    "command": 60.0,
    "kubectl": 60.0,
    # Each sample costs the lab a TLS handshake. On a busy machine, more of them would pile up and
    # delay a drill's commands.
    "sampler_interval": 0.6,
    "sampler_request": 6.0,
}
_STATEMENTS = {
    "F1.a": "192.168.96.31 is allocated to wetopi-natgw01",
    "F1.b": "the Ceph team owns the return route to 10.72.0.0/23",
    "F2.pre": "clusterID 6c4f1d3e-8a07-4b5c-9d21-0f5e7a9b3c64 is the fsid, pool kubernetes is ours",
}


class Site:
    """A complete cluster of the runbook, and the workstation from which it is checked."""

    def __init__(self, directory):
        self.directory = directory
        self.reports = directory / "ana"
        self.operator = "Ana"
        self.node_count = 6
        self.cilium_version = CILIUM_VERSION
        self.pins = {}
        self.lab = None
        self._loop = None
        self._inventory = None

    @contextmanager
    def running(self):
        """Run the lab, which starts with what earlier rolls have done to it."""
        self._loop = asyncio.new_event_loop()
        thread = threading.Thread(target=self._loop.run_forever, daemon=True)
        thread.start()
        self.lab = Lab(LabSettings(self.directory / "ana", nodes=self.node_count, phase=Phase.G))
        self.lab.share_log_holder()
        self._install_cilium()
        self.lab.world.limits |= _LIMITS
        self._inventory = self._wait_for(self.lab.start())
        self._edit_pins({})
        try:
            yield
        finally:
            self._wait_for(self.lab.stop())
            self._loop.call_soon_threadsafe(self._loop.stop)
            thread.join()
            self._loop.close()

    def _install_cilium(self):
        self.lab.layout = replace(self.lab.layout, cilium_version=self.cilium_version)
        self.lab.reset_world()
        for release in self.lab.world.operations.releases:
            if release.name == "cilium":
                release.chart = f"cilium-{self.cilium_version}"

    def _wait_for(self, coroutine):
        return asyncio.run_coroutine_threadsafe(coroutine, self._loop).result(300)

    def _edit_pins(self, changes):
        """Write the operator's versions to the inventory, in place of the lab's current ones."""
        document = yaml.safe_load(self._inventory.read_text())
        self.pins = document["versions"] | self.pins | changes
        self._inventory.write_text(yaml.safe_dump(document | {"versions": self.pins}))

    def control(self, key, value, **fields):
        """Have the lab act on a control line."""
        for handle in CONTROL_LINES[key]:
            self._wait_for(handle(self.lab.world, {key: value, **fields}))

    def start_controllers_of_restored_cluster(self):
        """Let pods start after a restore. The lab has controllers only for its main store."""

        async def start():
            world = self.lab.world
            restored = world.get_cluster_store(world.etcd[0])
            restored.read_hooks |= world.objects.read_hooks
            world.objects = restored
            world.cluster = ClusterManager()
            world.cluster.start(world)

        self._wait_for(start())

    @property
    def log(self):
        return LogReader(self.reports / "lab", "").read()

    def run(self, line):
        """Run `pytest` if the line starts with an option, and otherwise `rke2-acceptance`."""
        words = shlex.split(line)
        if not any(word.startswith("--reports") for word in words):
            words.append(f"--reports={self.reports}")
        variables = {"RKE2_INVENTORY": str(self._inventory), "USER": self.operator}
        is_command = not words[0].startswith("-")
        directory = self.directory if is_command else ROOT
        result = begin(*words, cwd=directory, is_command=is_command, **variables)()
        print(f"$ {line}\n{result.screen}")
        assert "Traceback" not in result.text
        return result

    def succeed(self, line):
        """Run a command that must exit 0, and return its output."""
        result = self.run(line)
        assert result.status == 0, result.screen
        return result.text

    def edit_as_advised(self, screen):
        """Make the changes to the inventory that a screen advises."""
        if "remove `proxmox` from the inventory" in " ".join(screen.split()):
            document = yaml.safe_load(self._inventory.read_text())
            document.pop("proxmox", None)
            self._inventory.write_text(yaml.safe_dump(document))
        self._edit_pins(dict(_PIN.findall(screen)))

    def follow(self, screen, choice=-1):
        """Edit the versions that a screen advises, run one of its commands, and return that."""
        self.edit_as_advised(screen)
        commands = _COMMAND.findall(screen)
        assert commands, f"no command is advised:\n{screen}"
        line = commands[choice].replace("NAME", self.operator)
        line = line.replace("where it is written down", "the operations log")
        self.run(re.sub(r"'--attest=(\S+)=TEXT'", self._attest, line))
        return line.partition(" --reports")[0]

    def _attest(self, match):
        gate = match[1]
        statement = _STATEMENTS.get(gate, "seen in the change record")
        if gate == "0.6":
            names = ", ".join(load_inventory(self._inventory).vms)
            statement = f"qm listsnapshot shows pre-rke2-apply for {names}"
        if gate == "F0.apply":
            statement = f"applied the plan {self.log.current.plan_digests.get('F0.plan')}"
        return shlex.quote(f"--attest={gate}={statement}")

    def get_to_green(self):
        """Follow the advice until phase C exits 0, and return the commands that this took."""
        followed = []
        while (result := self.run("-m gate_c")).status:
            command = self.follow(result.screen)
            assert command not in followed, result.screen
            followed.append(command)
        return followed

    def do_what_is_due(self):
        """Follow `status` until it advises nothing, and return the commands that this took."""
        followed = []
        while "\nnext: " in (screen := self.run("status").screen):
            followed.append(self.follow(screen))
            assert len(followed) < _MAX_STEPS, followed
            assert followed.count(followed[-1]) < 3, followed
        return followed
