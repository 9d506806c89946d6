"""Whether a replay came to what its scenario expects."""

import json

import pytest

from rke2_acceptance.gates import get_gate
from rke2_acceptance.lab.scenario import load_scenario
from selftests.scenarios.replay import SCENARIOS, replay
from selftests.session.suite import log_lines

SATISFIED = frozenset({"PASS", "ATTESTED", "DEFERRED"})
"""Verdicts that let a run end with 0."""


def cases(paths):
    """The scenario files; `make check` replays every twelfth, `make thorough` the rest."""
    return [
        pytest.param(path, id=path.stem, marks=pytest.mark.thorough if place % 12 else ())
        for place, path in enumerate(paths)
    ]


def expected(scenario, key):
    """What the gate may be: as listed, for its node or for all, else PASS."""
    gate = key.partition("[")[0]
    if key in scenario.expect:
        return {scenario.expect[key]}
    if gate in scenario.expect:
        return {scenario.expect[gate]}
    return {"PASS"}


def in_turn(scenario, key):
    """What the gate may be: as listed, BLOCKED by one it stands on that is listed as red, or green.

    One that takes a statement is green with and without it.
    """
    gate = get_gate(key.partition("[")[0])
    if key in scenario.expect or gate.id in scenario.expect:
        return expected(scenario, key)
    if any(not in_turn(scenario, each) & SATISFIED for each in gate.depends_on):
        return {"BLOCKED"}
    return {"PASS", "ATTESTED"} if gate.attested or gate.attestable else {"PASS"}


def compare(run, wanted):
    """Assert that each gate ended as wanted, the run with them, and that nothing broke meanwhile.

    Args:
        run: the replay.
        wanted: by a gate's key, the verdicts that it may have.
    """
    wrong = {
        key: f"{verdict} ({summary})"
        for key, (verdict, summary) in run.verdicts.items()
        if verdict not in wanted(key)
    }
    assert not wrong, f"{wrong}\n{run.console}"
    assert run.verdicts, run.console
    red = any(verdict not in SATISFIED for verdict, _ in run.verdicts.values())
    assert run.rc == int(red), run.console
    assert "Traceback" not in run.console, run.console
    assert run.unknown == []


def files(folder):
    return sorted((SCENARIOS / folder).glob("*.yaml"))


def each_of(folder):
    return pytest.mark.parametrize("path", cases(files(folder)))


def ids(gates):
    return [gate.id for gate in gates]


def shortened(reports, **limits):
    """These limits are over soon: what is replayed is what becomes of that."""
    faults = [{"limit": {"name": name, "value": value}} for name, value in limits.items()]
    (reports / "short.yaml").write_text(json.dumps({"name": "short", "faults": faults}))
    return reports


def as_expected(reports, path, gates, *options, wanted=expected):
    """Replay it for these gates, after the general faults: its own count for more."""
    short, scenario = next(reports.glob("short.yaml"), None), load_scenario(path)
    run = replay(reports, short, "", f"--scenario={path}", f"--gate={','.join(gates)}", *options)
    compare(run, lambda key: wanted(scenario, key))
    undos = (key for key in scenario.expect if key.endswith(".undo"))
    assert {key.partition("[")[0] for key in run.verdicts} == {*gates, *undos}, run.console
    return run


def steps(reports, title):
    """The names of objects that steps of that title were done to."""
    return {
        line["step"].removeprefix(f"{title} ")
        for line in log_lines(reports)
        if line.get("step", "").startswith(f"{title} ") and line["state"] == "done"
    }
