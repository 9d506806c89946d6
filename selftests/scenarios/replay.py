"""Helpers that run a scenario file as an operator would, and collect the results."""

import json
import re
from dataclasses import dataclass
from pathlib import Path

from selftests.advice import checking, following
from selftests.golden.files import assert_golden_verdicts
from selftests.session.suite import suite

ROOT = Path(__file__).resolve().parents[2]
SCENARIOS = ROOT / "rke2_acceptance" / "lab" / "scenarios"


@dataclass(frozen=True, slots=True)
class Replay:
    """A finished run.

    Attributes:
        verdicts: The verdicts and summaries of this run only, by gate key (`C.3[rke-cp01]`).
        unknown: The entries of the lab's command log for commands that the lab does not support.
    """

    rc: int
    console: str
    verdicts: dict[str, tuple[str, str]]
    unknown: list[str]


def needs_phase_b(scenario):
    """Return whether phase B must pass first, because the scenario affects only phase C."""
    gates = [gate for gate, verdict in scenario.expect.items() if verdict != "BLOCKED"]
    return bool(gates) and not any(gate.startswith("B.") for gate in gates)


def replay(reports, scenario, selection, *options, unused_replies=()):
    """Run the suite on the embedded lab with the scenario, and return the results.

    `selection` is a marker expression. Leave it empty if the options include `--gate`.
    Every reply must match a command, except those whose indexes are in `unused_replies`.
    """
    previous_line_count = len(_read_log(reports))
    arguments = [f"--scenario={scenario}"] if scenario else []
    arguments += options
    arguments += ["-m", selection] if selection else []
    result = suite("--lab", f"--reports={reports}", *arguments)
    lines = _read_log(reports)[previous_line_count:]
    unmatched = re.findall(r"replies\[(\d+)\] never matched", result.screen)
    assert tuple(map(int, unmatched)) == unused_replies, result.screen
    _assert_fits_screen(result.screen)
    replayed = Replay(
        rc=result.status,
        console=result.text,
        verdicts={
            _gate_key(line): (line["verdict"], line["summary"])
            for line in lines
            if line["kind"] == "gate"
        },
        unknown=_list_unsupported_commands(reports),
    )
    for argument in arguments:
        if (name := argument.removeprefix(f"--scenario={SCENARIOS}/")) != argument:
            verdicts = {key: verdict for key, (verdict, _) in replayed.verdicts.items()}
            assert_golden_verdicts(name, verdicts, result.text)
    if result.status == 1:
        checking.check_run(reports, result)
        following.follow_scenario(reports, arguments, result)
    return replayed


def _assert_fits_screen(screen):
    """Assert that the output of a run with a single problem fits on one screen."""
    cards = re.findall(r"(?m)^(STOP|FAIL|UNDO FAILED|UNDO NOT CONFIRMED|FROZEN|UNKNOWN)  ", screen)
    max_lines = 25 if "FROZEN" in cards else 40 if re.search(r"\dZ  ", screen) else 25
    if len(cards) == 1 and cards != ["UNKNOWN"]:
        # On a busy machine, long waits add progress lines, which do not count.
        assert len([line for line in screen.splitlines() if " s of " not in line]) <= max_lines, (
            screen
        )


def _read_log(reports):
    path = reports / "lab" / "apply-log.jsonl"
    return [json.loads(line) for line in path.read_text().splitlines()] if path.exists() else []


def _gate_key(line):
    return f"{line['gate']}[{line['node']}]" if line["node"] else line["gate"]


def _list_unsupported_commands(reports):
    return [
        line
        for log in (reports / ".lab" / "runs").glob("*/commands.jsonl")
        for line in log.read_text().splitlines()
        if not json.loads(line)["known"]
    ]
