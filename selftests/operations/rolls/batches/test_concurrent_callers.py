"""Callers that race, die and fail in a seeded order never break the rules of a batch.

The rules, the judgement of a batch and the compare-and-swap are the product's. The store and the
cluster are in memory, and a caller pauses wherever a real one waits for the network.
"""

import random
from collections import Counter
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime
from ipaddress import IPv4Address
from types import SimpleNamespace

import msgspec
import pytest

from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.cluster.queries.kube.pod_model import PodObject
from rke2_acceptance.cluster.queries.kube.workloads import Budget, Deployment
from rke2_acceptance.operations.roll_checks import batch
from rke2_acceptance.procedures.rolls import rules
from rke2_acceptance.procedures.rolls.events import EventType, RollEvent
from rke2_acceptance.procedures.rolls.state import NodeStatus, replay_events
from rke2_acceptance.procedures.rolls.store import RollConflictError
from rke2_acceptance.session.rolls.shared_state import OutdatedDecisionError, SharedState
from selftests.operations.rolls.cases.player import CLUSTERS

NOW = datetime.now(UTC)
SERVERS = ["server-1", "server-2", "server-3"]
AGENTS = [f"agent-{number}" for number in range(1, 10)]
SEEDS_PER_CASE = 10


@pytest.fixture(scope="module")
def cluster():
    small = load_inventory(CLUSTERS / "ha.yaml")
    agents = [
        replace(small.workers[0], name=name, address=IPv4Address(f"192.0.2.{101 + index}"))
        for index, name in enumerate(AGENTS)
    ]
    return replace(small, nodes=(*small.control_planes, *agents))


class MemoryStore:
    """One caller's view of the shared events, with the compare-and-swap of `RollStore`."""

    def __init__(self, cluster, events):
        self.cluster = cluster
        self.host = "server-1"
        self.events = events
        self.known = 0

    def read(self):
        self.known = len(self.events)
        return replay_events(self.events)

    def append(self, event):
        if self.known != len(self.events):
            raise RollConflictError
        self.events.append(event)
        return self.read()


class Simulation:
    """A cluster with random applications, and the callers that upgrade it."""

    def __init__(self, cluster, seed):
        self.cluster = cluster
        self.random = random.Random(seed)
        self.parallel = self.random.randint(1, 5)
        self.apps = [self._create_app(number) for number in range(3)]
        self.volume = self.random.sample(AGENTS, 2)
        self.drained = set()
        opening = {
            "kind": "upgrade",
            "target": "v1.36.4+rke2r1",
            "order": SERVERS + AGENTS,
            "drains": True,
            "identity": None,
            "baseline_sha256": "",
            "settings": {"parallel": self.parallel} if self.parallel > 1 else {},
        }
        self.events = [RollEvent(EventType.OPENED, "roll", NOW, "operator", "run", None, opening)]

    def _create_app(self, number):
        kind = self.random.choice(["ReplicaSet", "StatefulSet", "Cluster"])
        nodes = self.random.sample(AGENTS, self.random.randint(2, 4))
        allowed = self.random.choice([None, 1, 2])
        return SimpleNamespace(name=f"app{number}", kind=kind, nodes=nodes, allowed=allowed)

    def observe(self):
        """Return the placement as the API shows it now. A drained agent has no pods."""
        pods = []
        budgets = []
        workloads = {}
        for app in self.apps:
            metadata = {"name": app.name, "namespace": "shop", "labels": {"app": app.name}}
            running = [node for node in app.nodes if node not in self.drained]
            owner = {"kind": app.kind, "name": f"{app.name}-1", "controller": True}
            for node in running:
                pod = {
                    "metadata": metadata
                    | {"name": f"{app.name}-{node}", "ownerReferences": [owner]},
                    "spec": {"nodeName": node},
                    "status": {"conditions": [{"type": "Ready", "status": "True"}]},
                }
                pods.append(msgspec.convert(pod, PodObject))
            if app.kind == "ReplicaSet":
                item = {"metadata": metadata, "spec": {"replicas": len(app.nodes)}}
                workloads[f"Deployment shop/{app.name}"] = msgspec.convert(item, Deployment)
            if app.allowed:
                required = len(app.nodes) - app.allowed
                status = {
                    "expectedPods": len(app.nodes),
                    "desiredHealthy": required,
                    "disruptionsAllowed": max(0, len(running) - required),
                }
                spec = {"selector": {"matchLabels": {"app": app.name}}}
                item = {"metadata": metadata, "spec": spec, "status": status}
                budgets.append(msgspec.convert(item, Budget))
        volumes = {"data": {node: node not in self.drained for node in self.volume}}
        return batch.build_placement({}, pods, workloads, budgets, volumes)

    def call(self):
        """Reserve, change and check one node, and yield wherever other callers can act."""
        state = SharedState(
            MemoryStore(self.cluster, self.events), SimpleNamespace(clear=list, show_wait=None), 0
        )
        roll = state.read()
        yield
        unfinished = [
            name for name in roll.nodes if roll.nodes[name].status is not NodeStatus.PASSED
        ]
        if not unfinished:
            return
        # Now and then, a caller asks for any node at all.
        name = self.random.choice(
            unfinished[:4] if self.random.random() < 0.8 else list(roll.nodes)
        )
        resume = self.random.random() < 0.15
        if rules.explain_next_refusal(roll, name, self.cluster, NOW, str, resume=resume):
            return
        placement = self.observe()
        context = SimpleNamespace(state=roll, cluster=self.cluster, client=None)
        if batch.explain_misfit(context, placement, name):
            return
        yield
        with suppress(OutdatedDecisionError):
            facts = batch.summarize_agent(placement, name)
            state.append(self._create_event(EventType.RESERVED, name, facts=facts), roll)
            yield
            self.drained.add(name)
            yield
            roll = state.read()
            has_failed = self.random.random() < 0.1
            yield
            outcome = EventType.NODE_FAILED if has_failed else EventType.NODE_PASSED
            state.append(self._create_event(outcome, name), roll)

    def _create_event(self, event_type, name, **data):
        return RollEvent(event_type, "roll", NOW, "operator", "run", name, data)

    def run(self):
        """Interleave and kill callers until every node has passed."""
        callers = [self.call() for _ in range(6)]
        passed = set()
        checked = 1
        for _ in range(20_000):
            index = self.random.randrange(len(callers))
            is_killed = self.random.random() < 0.02
            if is_killed or next(callers[index], "ended") == "ended":
                callers[index] = self.call()
            for event in self.events[checked:]:
                (passed.add if event.type is EventType.NODE_PASSED else passed.discard)(event.node)
            checked = len(self.events)
            self.drained -= passed
            if len(passed) == len(SERVERS + AGENTS):
                return
        pytest.fail("the roll is stuck")


def check_history(simulation):
    """Assert the rules for every reservation, and return the size of the largest batch."""
    reserved = set()
    broken = set()
    passed = set()
    largest = 0
    for event in simulation.events[1:]:
        name = event.node
        if event.type is not EventType.RESERVED:
            reserved.discard(name)
            (broken.add if event.type is EventType.NODE_FAILED else broken.discard)(name)
            (passed.add if event.type is EventType.NODE_PASSED else passed.discard)(name)
            continue
        assert not broken or name in broken | reserved, "a node was released after a failure"
        if name in AGENTS and name not in broken | reserved:
            assert passed >= set(SERVERS), "an agent went before a server"
        reserved.add(name)
        largest = max(largest, len(reserved))
        assert len(reserved) <= simulation.parallel
        if len(reserved) > 1:
            assert reserved.isdisjoint(SERVERS), "a server did not go alone"
            assert not passed.isdisjoint(AGENTS), "the first agent did not go alone"
            check_batch(simulation, reserved)
    return largest


def check_batch(simulation, reserved):
    assert not reserved >= set(simulation.volume), "a volume lost every replica"
    for app in simulation.apps:
        down = len(reserved & set(app.nodes))
        assert down < len(app.nodes), f"{app} lost every pod"
        assert down <= (app.allowed or (len(app.nodes) if app.kind == "ReplicaSet" else 1)), app


@pytest.mark.thorough
@pytest.mark.parametrize("first_seed", range(0, 16 * SEEDS_PER_CASE, SEEDS_PER_CASE))
def test_no_order_of_callers_kills_and_failures_breaks_a_rule(cluster, first_seed):
    seen = Counter()
    for seed in range(first_seed, first_seed + SEEDS_PER_CASE):
        simulation = Simulation(cluster, seed)
        simulation.run()
        seen["batches"] += check_history(simulation) > 1
        seen["failures"] += any(event.type is EventType.NODE_FAILED for event in simulation.events)
    assert seen["batches"]
    assert seen["failures"]
