"""Runs a gate's own body against a world and says what came of it."""

import inspect
import runpy
from dataclasses import dataclass, field
from functools import cache
from typing import Any

from rke2_acceptance.gates import get_gate
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.polling import poll_until
from rke2_acceptance.queries.query import BoundQueryMethod
from rke2_acceptance.session.batch import list_gate_queries
from rke2_acceptance.session.observers import OBSERVERS, get_observer_class
from selftests.components.world import ROOT, healthy

FILES = (
    "phase_b/test_gates.py",
    "phase_c/test_gates.py",
    "phase_c/test_drills.py",
    "e/test_gates.py",
    "d/test_gates.py",
    "d2/test_gates.py",
)


@dataclass
class Decided:
    verdict: str
    text: str = ""
    facts: dict[str, Any] = field(default_factory=dict)
    waited: float = 0.0

    def expect(self, verdict, *said, waited=None):
        """It is that verdict, with all of these words, after so many seconds."""
        assert self.verdict == verdict, f"{self.verdict}: {self.text}"
        assert all(each in self.text for each in said), f"{said}: {self.text}"
        assert waited in {None, self.waited}, self.waited
        return self


@cache
def bodies():
    """Each gate's test function, by gate id."""
    found = {}
    for file in FILES:
        for name, function in runpy.run_path(str(ROOT / "tests" / file)).items():
            if name.startswith("test_"):
                (marker,) = [each for each in function.pytestmark if each.name == "gate"]
                assert marker.args[0] not in found
                found[marker.args[0]] = function
    return found


class Time:
    """A clock that only pauses move."""

    now = 0.0

    def sleep(self, seconds):
        self.now += seconds


def decide(world, gate, node="", before=frozenset(), standing=None):
    """PASS, FAIL or UNKNOWN, as the session decides it; any other error is raised."""
    world.forget()
    time, facts = Time(), dict[str, Any]()
    world.clock = lambda: time.now

    def wait(*args, shared="", **limits):
        del shared
        return poll_until(*args, clock=world.clock, sleep=time.sleep, **limits)

    given = {
        "cluster": world.cluster,
        "wait": wait,
        "record": facts.__setitem__,
        "applied_before": before,
        "standing": standing or {},
        "statement": nobody_states_it,
        **{noun: get_observer_class(noun)(world.cluster, world) for noun in OBSERVERS},
    }
    if node:
        given["node"] = world.cluster.node(node)
    body = bodies()[gate]
    try:
        body(**{name: given[name] for name in inspect.signature(body).parameters})
    except AssertionError as error:
        return Decided("FAIL", str(error), facts, time.now)
    except InconclusiveError as error:
        return Decided("UNKNOWN", str(error), facts, time.now)
    return Decided("PASS", get_gate(gate).title, facts, time.now)


def nobody_states_it():
    raise InconclusiveError("nobody has stated it")


def observations_used(world, gate, node, monkeypatch):
    """The `noun.observation` names a gate's body really asks."""
    nouns = {get_observer_class(noun): noun for noun in OBSERVERS}
    used = set()
    inner = []
    call = BoundQueryMethod.__call__

    def noting(self, *args, **kwargs):
        if not inner:
            used.add(f"{nouns[type(self.observer)]}.{self.definition.name}")
        inner.append(self)
        try:
            return call(self, *args, **kwargs)
        finally:
            inner.pop()

    monkeypatch.setattr(BoundQueryMethod, "__call__", noting)
    decide(world, gate, node)
    return used


def named_by(gate):
    """Those that its phase's batch asks for it."""
    nouns = {get_observer_class(noun): noun for noun in OBSERVERS}
    return {
        f"{nouns[e.owner]}.{e.name}"
        for e, _ in list_gate_queries(get_gate(gate), None, healthy().cluster)
    }


def verdict_of(judge):
    """PASS, FAIL or UNKNOWN: what a judgement alone comes to."""
    try:
        found = judge()
    except InconclusiveError:
        return "UNKNOWN"
    assert all(text.isprintable() for text in found)
    return "FAIL" if found else "PASS"
