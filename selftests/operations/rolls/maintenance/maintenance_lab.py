"""Plays a maintenance in process: the lab's operator acts, and then the gates of the step run."""

from contextlib import contextmanager

from rke2_acceptance.lab.components.rolls import operator
from rke2_acceptance.operations.roll_checks.maintenance import adapt_cluster
from rke2_acceptance.procedures.rolls.events import EventType, RollKind
from selftests.operations.rolls.harness import serve_roll

_BEFORE_GATES = (
    "before.baseline",
    "before.node-states",
    "before.encryption",
    "before.encryption-setting",
    "before.other-members",
)
_WAITING = {"roll_node": 5.0, "roll_recovery": 5.0}


class Maintenance:
    """One roll on a lab. A step that is expected to pass may wait, and any other fails at once."""

    def __init__(self, lab, kind, names):
        self.lab, self.apply = lab, lab.apply
        lab.create_roll(kind, nodes=names)
        lab.cluster = adapt_cluster(lab.cluster, kind, lab.roll.nodes)
        lab.client.extend(lab.cluster)

    def act(self, step, name=None):
        """Let the lab's operator do what comes ahead of the step."""
        self.apply(lambda _world: self.lab.lab.start_roll_step(step, self.lab.roll, name))

    def open(self):
        """Run the gates of `before` that save something, and open the roll."""
        self.act("before")
        result = self.lab.run_step("before", gates=_BEFORE_GATES)
        assert not result.failures, result.failures
        versions = dict.fromkeys(
            (node.name for node in self.lab.cluster.nodes), self.lab.lab.layout.rke2_version
        )
        self.lab.record(EventType.OPENED, facts=result.saved | {"versions": versions})

    def find_failures(self, step, name=None, *gates, **options):
        """Run a step, or some of its gates, and return the message of each that did not pass."""
        return self.lab.run_step(step, name, gates=gates or None, **options).failures

    def require_pass(self, step, name=None, **options):
        """Run a step, which must pass, and return the facts that it saved."""
        result = self.lab.run_step(step, name, limits=_WAITING, **options)
        assert not result.failures, result.failures
        return result.saved

    def reserve(self, name):
        """Prepare the node, pass `next` and reserve it."""
        self.act("next", name)
        self.lab.record(EventType.RESERVED, name, facts=self.require_pass("next", name))

    def complete(self, name):
        """Reserve the node, change it, and pass `node`."""
        self.reserve(name)
        self.act("node", name)
        self.lab.record(EventType.NODE_PASSED, name, facts=self.require_pass("node", name))


@contextmanager
def open_maintenance(directory, kind, names=None, *faults, example=None):
    """Start a lab with these faults, and provide a `Maintenance` whose roll is open."""
    with serve_roll(directory, example) as lab:
        lab.apply(*faults, operator.wait_until_settled)
        maintenance = Maintenance(lab, RollKind(kind), names)
        maintenance.open()
        yield maintenance
