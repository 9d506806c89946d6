"""Helpers that compare the result of a replay with what its scenario expects."""

import json

import pytest

from rke2_acceptance.lab.scenario import load_scenario
from rke2_acceptance.procedures.gates import get_gate
from selftests.golden.files import read_golden_verdicts
from selftests.scenarios.replay import SCENARIOS, replay
from selftests.session.suite import log_lines

SATISFIED = frozenset({"PASS", "ATTESTED", "DEFERRED"})
"""The verdicts with which a run exits 0."""


def cases(paths):
    """Return the paths as test parameters. Replaying a scenario is slow, so all are thorough."""
    return [pytest.param(path, id=path.stem, marks=pytest.mark.thorough) for path in paths]


def expected(scenario, key):
    """Return the verdict that the scenario lists for the gate, or else PASS, as a set."""
    gate = key.partition("[")[0]
    if key in scenario.expect:
        return {scenario.expect[key]}
    if gate in scenario.expect:
        return {scenario.expect[gate]}
    return {"PASS"}


def expected_with_prerequisites(scenario, key):
    """Return the gate's allowed verdicts, taking its prerequisites into account.

    An unlisted gate is BLOCKED if one of its prerequisites is expected not to pass. Otherwise it
    must pass, or be ATTESTED if it accepts an attestation.
    """
    gate = get_gate(key.partition("[")[0])
    if key in scenario.expect or gate.id in scenario.expect:
        return expected(scenario, key)
    if any(
        not expected_with_prerequisites(scenario, prerequisite) & SATISFIED
        for prerequisite in gate.depends_on
    ):
        return {"BLOCKED"}
    return {"PASS", "ATTESTED"} if gate.attested or gate.attestable else {"PASS"}


def compare(run, wanted):
    """Assert that the verdicts and the exit status are as expected, and nothing crashed.

    Args:
        run: The finished replay.
        wanted: A function that returns the allowed verdicts for a gate key.
    """
    unexpected = {
        key: f"{verdict} ({summary})"
        for key, (verdict, summary) in run.verdicts.items()
        if verdict not in wanted(key)
    }
    assert not unexpected, f"{unexpected}\n{run.console}"
    assert run.verdicts, run.console
    has_failure = any(verdict not in SATISFIED for verdict, _ in run.verdicts.values())
    assert run.rc == int(has_failure), run.console
    assert "Traceback" not in run.console, run.console
    assert run.unknown == []


def files(folder):
    return sorted((SCENARIOS / folder).glob("*.yaml"))


def get_scenario_name(path):
    return str(path.relative_to(SCENARIOS))


def split_by_need_for_a_run(paths):
    """Return the scenarios that need a whole run, and those that repeat the verdicts of one."""
    golden = read_golden_verdicts()
    whole_runs = []
    repeats = []
    covered = []
    for path in paths:
        # A new scenario has no golden verdicts yet.
        verdicts = golden.get(get_scenario_name(path))
        if verdicts in covered and "BLOCKED" not in verdicts.values():
            repeats.append(path)
            continue
        whole_runs.append(path)
        if verdicts:
            covered.append(verdicts)
    return whole_runs, repeats


def parametrize_scenarios(folder):
    """Return a mark that parametrizes `path` with the directory's scenario files."""
    return pytest.mark.parametrize("path", cases(files(folder)))


def ids(gates):
    return [gate.id for gate in gates]


def shorten_limits(reports, **limits):
    """Write a scenario that shortens these limits, and return the reports directory."""
    faults = [{"limit": {"name": name, "value": value}} for name, value in limits.items()]
    (reports / "short.yaml").write_text(json.dumps({"name": "short", "faults": faults}))
    return reports


def replay_and_compare(reports, path, gates, *options, wanted=expected):
    """Replay the scenario for these gates, assert its verdicts, and return the replay.

    The scenario is applied after `short.yaml`, so its own faults take precedence.
    """
    short, scenario = next(reports.glob("short.yaml"), None), load_scenario(path)
    run = replay(reports, short, "", f"--scenario={path}", f"--gate={','.join(gates)}", *options)
    compare(run, lambda key: wanted(scenario, key))
    undos = (key for key in scenario.expect if key.endswith(".undo"))
    assert {key.partition("[")[0] for key in run.verdicts} == {*gates, *undos}, run.console
    return run


def steps(reports, title):
    """Return the names of the objects for which a step with this title completed."""
    return {
        line["step"].removeprefix(f"{title} ")
        for line in log_lines(reports)
        if line.get("step", "").startswith(f"{title} ") and line["state"] == "done"
    }
