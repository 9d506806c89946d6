"""Phase E as a whole: it holds when all is well, asks what its rows say, and survives anything."""

import json

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from rke2_acceptance.gates import phase_e
from rke2_acceptance.inventory.verdicts import Verdict
from rke2_acceptance.queries.requests import KubeExec, KubeGet
from selftests.components.damage import retyped
from selftests.components.deciding import decide, named_by, observations_used
from selftests.components.installed import LIST, OPS, STATUS, installed, release, status
from selftests.components.world import AT, Reply

BEFORE = {"F6-2R": Verdict.PASS}
each_gate = pytest.mark.parametrize("gate", phase_e.GATES, ids=lambda gate: gate.id)
COMMANDS = {"E.2": (STATUS, status()), "E.7": (LIST, [release()])}


@each_gate
def test_it_holds_when_all_is_well(gate):
    decided = decide(installed(), gate.id, standing=BEFORE).expect("PASS", waited=0.0)
    assert decided.facts
    json.dumps(decided.facts)


@each_gate
def test_a_gate_asks_what_its_row_says(gate, monkeypatch):
    assert observations_used(installed(), gate.id, "", monkeypatch) == named_by(gate.id)


@each_gate
@pytest.mark.parametrize(
    "reply",
    [
        Reply(rc=403, stdout='{"kind": "Status", "message": "forbidden"}'),
        Reply(rc=500, stdout="oops"),
        Reply(silent="GET …: no answer within 20 s"),
        Reply("[]"),
        Reply('{"kind": "Status"}'),
        Reply('{"kind": "List", "items": [1]}'),
        Reply(raw=b"\xff"),
    ],
)
def test_what_the_api_does_not_answer_is_unknown(gate, reply):
    world = installed()
    decide(world, gate.id, standing=BEFORE)
    for path in {each.path for each in world.sent if isinstance(each, KubeGet)}:
        world = installed()
        world.bodies = {path: reply}
        decided = decide(world, gate.id, standing=BEFORE)
        assert decided.verdict == "UNKNOWN", (path, decided.text)


def any_answer(world, gate, data):
    """Replaces one value in one of the answers that the gate stands on."""
    asked = sorted({each.path for each in world.sent if isinstance(each, KubeGet)})
    asked += sorted({each.pod for each in world.sent if isinstance(each, KubeExec)})
    asked += [gate.id] if gate.id in COMMANDS else []
    chosen = data.draw(st.sampled_from(asked))
    if chosen in COMMANDS:
        document = COMMANDS[chosen][1]
    elif chosen in world.views:
        document = world.views[chosen]
    else:
        document = world.document(chosen, AT)[1]
    text = retyped(data, json.dumps(document))
    if chosen in COMMANDS:
        world.say(OPS, COMMANDS[chosen][0], Reply(text))
    elif chosen in world.views:
        world.ends = {chosen: Reply(text)}
    else:
        world.bodies = {chosen: Reply(text)}


@each_gate
@settings(max_examples=25, deadline=None, suppress_health_check=list(HealthCheck))
@given(data=st.data())
def test_a_gate_says_something_of_any_answer(gate, data):
    world = installed()
    assert decide(world, gate.id, standing=BEFORE).verdict == "PASS"
    any_answer(world, gate, data)
    decided = decide(world, gate.id, standing=BEFORE)
    assert decided.verdict in {"PASS", "FAIL", "UNKNOWN"}
    assert decided.text.isprintable()
    json.dumps(decided.facts)
