"""Tests that the encryption gates of phases 0, F and G give the same verdicts.

Each scenario is replayed in a separate lab for each phase, so that every phase gets the replies
that a server gives only once.
"""

import re

import pytest

from rke2_acceptance.lab.scenario import load_scenario
from rke2_acceptance.procedures.gates import Phase
from selftests.scenarios.replay import SCENARIOS, replay

FILES = sorted((SCENARIOS / "encryption").glob("*.yaml"))
GATES_BY_PHASE = {"0": ["0.8"], "f": ["F2.enc-i", "F2.enc-ii"], "g": ["G.3", "G.4"]}
GATES = [gate for gates in GATES_BY_PHASE.values() for gate in gates]
# These replies are for the gates of another phase, or for a gate that is blocked in this one.
UNUSED_REPLIES = {
    ("changed-while-it-was-read", "0"): (1, 2),
    ("changed-while-it-was-read", "f"): (0,),
    ("changed-while-it-was-read", "g"): (0,),
    ("hostile-key-names", "f"): (1,),
}
FORBIDDEN_OUTPUT = ("hunter2", "68 75 6e", "68756e", "aHVudGVyMg", "\x1b", "\u202e")


def cases():
    """Return each scenario for each phase."""
    return [
        pytest.param(path, phase, id=f"{path.stem}-{phase}")
        for path in FILES
        for phase in GATES_BY_PHASE
    ]


@pytest.mark.thorough
@pytest.mark.parametrize(("path", "phase"), cases())
def test_scenario(path, phase, before):
    expect = dict(load_scenario(path).expect)
    reports = before(Phase.G)
    gates = GATES_BY_PHASE[phase]
    unused = UNUSED_REPLIES.get((path.stem, phase), ())
    result = replay(reports, path, "", f"--gate={','.join(gates)}", unused_replies=unused)
    verdicts = {gate: verdict for gate, (verdict, _) in result.verdicts.items()}
    expected = {gate: expect.get(gate, "PASS") for gate in gates}
    if expect.get("F2.enc-i") and phase == "f":
        expected["F2.enc-ii"] = "BLOCKED"
    assert verdicts == expected, result.console
    assert "Traceback" not in result.console
    assert result.unknown == []
    output = result.console + (reports / "lab" / "apply-log.jsonl").read_text()
    # A digest in the log may contain any hexadecimal digits by chance.
    output = re.sub(r'"(hash|prev|identity|inventory|commit)":"[0-9a-f:-]+"', "", output)
    assert [text for text in FORBIDDEN_OUTPUT if text in output] == []


@pytest.mark.parametrize("path", FILES, ids=lambda path: path.stem)
def test_each_scenario_expects_the_same_verdicts_in_every_phase(path):
    expect = dict(load_scenario(path).expect)
    assert expect.keys() <= set(GATES)
    assert expect.get("F2.enc-i") == expect.get("G.3")
    assert expect.get("F2.enc-ii") == expect.get("G.4")
    parts = {expect.get("G.3"), expect.get("G.4")} - {None}
    assert parts == ({expect["0.8"]} if "0.8" in expect else set())
