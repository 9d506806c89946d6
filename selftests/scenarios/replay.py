"""Runs a scenario file as an operator would, and reads what became of it."""

from __future__ import annotations

import json
import re
from dataclasses import dataclass
from pathlib import Path

from selftests.advice import checking, following
from selftests.golden.files import hold_scenario
from selftests.session.suite import suite

ROOT = Path(__file__).resolve().parents[2]
SCENARIOS = ROOT / "lab" / "scenarios"


@dataclass(frozen=True, slots=True)
class Replay:
    """A finished run.

    Attributes:
        verdicts: gate key (`C.3[rke-cp01]`) to verdict and summary, of this run alone.
        unknown: lines of the lab's command log that the lab did not know how to answer.
    """

    rc: int
    console: str
    verdicts: dict[str, tuple[str, str]]
    unknown: list[str]


def needs_phase_b(scenario):
    """Whether the fault comes after phase B was passed, as only gates of C are touched."""
    gates = [gate for gate, verdict in scenario.expect.items() if verdict != "BLOCKED"]
    return bool(gates) and not any(gate.startswith("B.") for gate in gates)


def replay(reports, scenario, selection, *options):
    """Run the suite on the embedded lab with that scenario; no selection is for `--gate`."""
    before = len(_log(reports))
    arguments = [f"--scenario={scenario}"] if scenario else []
    arguments += options
    arguments += ["-m", selection] if selection else []
    ended = suite("--lab", f"--reports={reports}", *arguments)
    lines = _log(reports)[before:]
    _fits(ended.screen)
    replayed = Replay(
        rc=ended.status,
        console=ended.text,
        verdicts={
            _key(line): (line["verdict"], line["summary"])
            for line in lines
            if line["kind"] == "gate"
        },
        unknown=_unknown(reports),
    )
    for each in arguments:
        if (name := each.removeprefix(f"--scenario={SCENARIOS}/")) != each:
            found = {key: verdict for key, (verdict, _) in replayed.verdicts.items()}
            hold_scenario(name, found, ended.text)
    if ended.status == 1:
        checking.check_run(reports, ended)
        following.follow_scenario(reports, arguments, ended)
    return replayed


def _fits(screen):
    """With one thing wrong, everything that a run prints fits a screen."""
    cards = re.findall(r"(?m)^(STOP|FAIL|NOT UNDONE|FROZEN|UNKNOWN)  ", screen)
    most = 15 if "FROZEN" in cards else 40 if re.search(r"\dZ  ", screen) else 25
    if len(cards) == 1 and cards != ["UNKNOWN"]:
        # A busy machine adds the signs of life of a long wait.
        assert len([e for e in screen.splitlines() if " s of " not in e]) <= most, screen


def _log(reports):
    path = reports / "lab" / "apply-log.jsonl"
    return [json.loads(line) for line in path.read_text().splitlines()] if path.exists() else []


def _key(line):
    return f"{line['gate']}[{line['node']}]" if line["node"] else line["gate"]


def _unknown(reports):
    return [
        line
        for log in (reports / ".lab" / "runs").glob("*/commands.jsonl")
        for line in log.read_text().splitlines()
        if not json.loads(line)["known"]
    ]
