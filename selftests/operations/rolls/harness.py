"""Runs the gates of a roll in this process, against one embedded lab that keeps its state.

There is no pytest run, log or stored roll, and ordinary requests bypass SSH and TLS.

    def test_learner(tmp_path):
        with serve_roll(tmp_path, example="load-balancer") as lab:
            lab.open_roll()
            lab.apply(fault("node-upgraded", version=TARGET, node="a"), fault("learner-stays"))
            assert list(lab.run_step("node", "a").failures) == ["node.etcd"]

The timeouts are zero, so a gate that fails does so at once. Pass `limits` to change that.
"""

import asyncio
import json
import shutil
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from functools import cache

from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.cluster.queries.polling import SharedTimeouts, poll_until
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.components.nodes.path_lookup import PathLookupClient
from rke2_acceptance.lab import scenario
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.server import LabSettings
from rke2_acceptance.operations.roll_checks.context import RollContext
from rke2_acceptance.procedures.rolls.events import EventType, RollEvent, RollKind
from rke2_acceptance.procedures.rolls.rules import order_nodes
from rke2_acceptance.procedures.rolls.state import NodeProgress, Roll
from rke2_acceptance.session.rolls.procedure import load_procedure
from rke2_acceptance.session.rolls.shared_state import redact_event_data
from selftests.in_process_client import InProcessClient
from selftests.operations.health.harness import load_example, serve_lab

TARGET = "v1.36.4+rke2r1"
_SLOW_FILES = {"test_before", "test_between_nodes"}
_LIMITS = {
    "roll_node": 0.0,
    "roll_recovery": 0.0,
    "roll_settle": 0.0,
    "roll_poll": 0.02,
}


@dataclass
class StepResult:
    """The verdict of each gate, the message of each that is FAIL or UNKNOWN, and what was saved."""

    verdicts: dict = field(default_factory=dict)
    failures: dict = field(default_factory=dict)
    saved: dict = field(default_factory=dict)


class RollLab:
    """A running lab, a client for it, and the state of one roll."""

    def __init__(self, lab, loop, client):
        self.lab, self._loop, self.client, self.cluster = lab, loop, client, client.cluster
        self.roll = None
        self.baseline = {}
        self.ledger = None

    def apply(self, *changes):
        """Apply parts of scenarios, or functions of the `World`, which may be coroutines.

        A change may move the VIP or, depending on the lab's random seed, cause an election in etcd.
        The gates get no time to wait for either, so this method does.
        """

        async def apply_all():
            for change in changes:
                if isinstance(change, dict):
                    path = self.lab.run_directory / "scenario.yaml"
                    path.write_text(json.dumps({"name": "test", **change}))
                    self.lab.apply_scenario(scenario.load_scenario(path))
                elif asyncio.iscoroutine(result := change(self.lab.world)):
                    await result
            world = self.lab.world
            world.timeline.notify_watchers()
            while not world.election.is_settled or any(etcd.leaderless for etcd in world.etcd):
                await asyncio.sleep(0.01)

        asyncio.run_coroutine_threadsafe(apply_all(), self._loop).result()

    def reset(self):
        """Forget the roll and every change. This costs less than a new lab and its logins."""
        shutil.rmtree(self.lab._rolls_directory, ignore_errors=True)
        self.apply(lambda _world: self.lab.reset_world())
        self.client.pop_evidence()
        self.roll, self.baseline = None, {}

    def create_roll(self, kind=RollKind.UPGRADE, target=TARGET, nodes=None, **fields):
        """Create the roll as the first `before` sees it. It has no events yet."""
        names = nodes or order_nodes(self.cluster.nodes)
        target = target if kind is RollKind.UPGRADE else None
        self.roll = Roll("test", kind, target, {name: NodeProgress() for name in names}, **fields)
        self.baseline = {}

    def open_roll(self, *arguments, gates=("before.baseline",), **fields):
        """Create a roll, run these gates of `before`, and open it with the facts that they save."""
        self.create_roll(*arguments, **fields)
        result = self.run_step("before", gates=gates)
        assert not result.failures
        self.baseline = json.loads(json.dumps(self.baseline))
        self.record(EventType.OPENED, facts=result.saved)

    def record(self, event_type, node=None, **data):
        """Add an event to the roll, such as `record(EventType.RESERVED, name, facts=saved)`."""
        data = json.loads(json.dumps(redact_event_data(data)))
        self.roll.apply(RollEvent(event_type, "test", datetime.now(UTC), "tester", "1", node, data))

    def build_context(self, gate_id="node.test", node=None, limits=None, **options):
        """Return a `RollContext` with an empty cache, for `context.evaluate(check)`."""
        self.client.clear_cache()
        timeouts = SharedTimeouts()

        def wait(observe, until, *, within, shared="", **keywords):
            return poll_until(observe, until, within=timeouts.remaining(shared, within), **keywords)

        cluster = replace(self.cluster, limits=replace(self.cluster.limits, **limits or {}))
        current = cluster.node(node) if node else None
        baseline = {} if gate_id.startswith("node.") else self.baseline
        return RollContext(
            cluster,
            PathLookupClient(cluster, self.client),
            gate_id,
            wait=wait,
            state=self.roll,
            current_node=current,
            list_open_undos=lambda: self.ledger.read().open_undos if self.ledger else (),
            baseline=baseline,
            options=options,
        )

    def run_step(self, step, node=None, *, gates=None, limits=None, **options):
        """Run a step's gates in order, and return a `StepResult`.

        Args:
            step: Its name.
            node: The name of the node of a rolling step.
            gates: The ids of the gates to run. By default, all but those in `_SLOW_FILES` are run.
            limits: Limits that differ for this step.
            options: The command's options, such as `resume=True`.
        """
        context, result = self.build_context(f"{step}.", node, limits, **options), StepResult()
        expanded = _get_step(step).expand(self.roll, self.cluster, context.current_node)
        stopped = set()
        for task, declared in expanded.tasks:
            gate = declared.gate
            if declared.location[0] in _SLOW_FILES if gates is None else gate.id not in gates:
                continue
            verdict = "BLOCKED"
            if not (stopped if declared.last else stopped.intersection(gate.depends_on)):
                try:
                    self._run_gate(declared, context, result.saved)
                    verdict = "PASS"
                except (CheckFailedError, InconclusiveError) as error:
                    verdict = "FAIL" if isinstance(error, CheckFailedError) else "UNKNOWN"
                    result.failures[gate.id] = str(error)
            result.verdicts[task.gate.id] = verdict
            if verdict != "PASS":
                stopped.add(gate.id)
        return result

    def _run_gate(self, declared, context, saved):
        """Call a gate's test."""
        fields = {"check": declared.gate.id, "acceptable": declared.acceptable}
        declared.test(replace(context, facts={}, saved=saved, **fields))


@cache
def _get_step(name):
    """Return the step of that name, with its gates."""
    return next(step for step in load_procedure().steps if step.name == name)


@contextmanager
def serve_roll(directory, example=None, nodes=6, **limits):
    """Run a complete lab in a thread, and provide its `RollLab`.

    `example` is the name of an example inventory, or a `Cluster`. The default is Wetopi's shape.
    """
    played = load_example(example) if isinstance(example, str) else example
    settings = LabSettings(directory, (), nodes, Phase.G, cluster=played)
    with serve_lab(settings) as (lab, path, loop):
        cluster = load_inventory(path)
        cluster = replace(
            cluster,
            limits=replace(cluster.limits, **_LIMITS | limits),
            ssh_config=path.with_name("ssh_config") if example else None,
        )
        client = InProcessClient(cluster, lab, loop)
        try:
            yield RollLab(lab, loop, client)
        finally:
            client.close()
