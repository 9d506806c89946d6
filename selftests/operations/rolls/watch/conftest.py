"""A lab in this process, against which the commands of a roll run in processes of their own."""

import os
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

import pytest
import yaml

from rke2_acceptance.lab.components.rolls import operator
from rke2_acceptance.lab.components.rolls.registry import StepRequest
from rke2_acceptance.lab.components.rolls.upgrade_controller_faults import apply_plans
from rke2_acceptance.procedures.rolls.events import EventType
from rke2_acceptance.procedures.rolls.rules import order_nodes
from rke2_acceptance.procedures.rolls.state import RELEASE_LABEL, NodeStatus
from rke2_acceptance.procedures.rolls.store import RollStore
from selftests.operations.health.harness import load_example
from selftests.operations.rolls.harness import TARGET, serve_roll
from selftests.session.suite import begin, log_lines

# No test waits for a timeout, so a busy machine changes no result. Rare polls save CPU time.
_LIMITS = {
    **dict.fromkeys(("connect", "command", "etcd", "kubectl", "api_request"), 30),
    **dict.fromkeys(("roll_node", "roll_recovery", "roll_idle"), 240),
    **dict.fromkeys(("roll_poll", "roll_settle"), 0.5),
    "sampler_interval": 1,
    "sampler_request": 10,
}


class WatchedLab:
    """A running lab with an open roll, which records every change of the release label.

    Attributes:
        releases: The nodes that have the label, each time that this changes.
    """

    def __init__(self, lab, directory):
        self.lab, self.directory, self.apply = lab, directory, lab.apply
        self.releases = [[]]
        self.names = order_nodes(lab.cluster.nodes)
        self.set_limits(**_LIMITS)
        lab.apply(lambda world: world.objects.watch(self._note_labels))

    def _note_labels(self, _before, after):
        if after and after["kind"] == "Node":
            nodes = [node["metadata"] for node in self.lab.lab.world.objects.iterate("Node")]
            labelled = [node["name"] for node in nodes if RELEASE_LABEL in node["labels"]]
            if labelled != self.releases[-1]:
                self.releases.append(labelled)

    @property
    def released(self):
        """Return the nodes in the order in which they got the label."""
        assert max(map(len, self.releases)) <= 1, f"two nodes were released: {self.releases}"
        return [labelled[0] for labelled in self.releases if labelled]

    def set_limits(self, **limits):
        """Change limits in the inventory that the commands read."""
        path = self.lab.cluster.source
        document = yaml.safe_load(path.read_text())
        document["limits"] |= limits
        path.write_text(yaml.safe_dump(document, sort_keys=False))

    def read_roll(self):
        """Return the roll as the cluster keeps it."""
        return RollStore(self.lab.cluster, self.lab.client).read()

    def list_passed(self):
        """Return the nodes that have passed."""
        return self.read_roll().list_nodes(NodeStatus.PASSED)

    def wait_until(self, condition):
        """Wait for at most five minutes until the function returns true."""
        assert any(condition() or threading.Event().wait(0.3) for _ in range(1000))

    def begin(self, marker, *arguments, workstation="ann", **environment):
        """Start a command, and return a function that waits for its end."""
        cluster = self.lab.cluster
        return begin(
            *(("-m", marker) if marker else ()),
            *arguments,
            f"--inventory={cluster.source}",
            *([f"--ssh-config={cluster.ssh_config}"] if cluster.ssh_config else []),
            f"--reports={self.directory / workstation}",
            f"--operator={workstation}",
            limit=600,
            PYTHONPATH=os.fspath(Path(__file__).parents[4]),
            **environment,
        )

    def run(self, marker, *arguments, **options):
        """Run a command to its end."""
        return self.begin(marker, *arguments, **options)()

    def pace(self, *arguments, **options):
        """Run `upgrade watch --authorize` to its end."""
        return self.run("upgrade_watch", "--authorize=Ann", *arguments, **options)

    def finish(self, end):
        """Take the snapshot that a running `watch` needs after the last node, and await its end."""
        with ThreadPoolExecutor(1) as pool:
            ended = pool.submit(end)
            self.wait_until(lambda: ended.done() or self.list_passed() == self.names)
            self.take_snapshot()
        assert ended.result().status == 0, ended.result().screen
        assert self.read_roll().events[-1].type is EventType.COMPLETED

    def apply_plans(self):
        """Apply the Plans for the open roll."""
        roll = self.read_roll()
        self.apply(lambda world: apply_plans(world, roll, StepRequest("watch", authorized=True)))

    def upgrade(self, name):
        """Upgrade a node by hand, and return as soon as RKE2 has started."""
        self.apply(lambda world: operator.upgrade_node(world, world.hosts[name], TARGET))

    def take_snapshot(self, name="post-upgrade"):
        """Take a snapshot and copy it off its node."""
        self.apply(lambda world: operator.take_snapshot(world, name))

    def read_log(self, kind, workstation="ann"):
        """Return the lines of one kind in a workstation's log, which may not exist yet."""
        reports = self.directory / workstation
        exists = (reports / self.lab.cluster.name / "apply-log.jsonl").exists()
        lines = log_lines(reports, self.lab.cluster.name) if exists else []
        return [line for line in lines if line["kind"] == kind]


@pytest.fixture
def open_roll(tmp_path):
    """Return a function that starts a lab and opens a roll, by default an upgrade.

    Without an example, the lab has three servers and one agent.
    """
    with ExitStack() as stack:

        def start(*arguments, example=None, kind=None):
            lab = stack.enter_context(serve_roll(tmp_path / "lab", example, nodes=4))
            watched = WatchedLab(lab, tmp_path)
            watched.take_snapshot("pre-upgrade")
            step = ("upgrade_before", f"--to={TARGET}")
            step = ("maintenance_before", f"--kind={kind}") if kind else step
            ended = watched.run(*step, *arguments)
            assert ended.status == 0, ended.screen
            return watched

        yield start


@pytest.fixture
def two_nodes(open_roll):
    """Return a lab with one server, one agent and an open upgrade, which is the cheapest roll."""
    edge = load_example("edge")
    return open_roll("--accept=next.outage: announced", example=replace(edge, nodes=edge.nodes[:2]))
