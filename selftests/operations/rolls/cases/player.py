"""Plays the story of a roll with the real commands, each in a forked process with its own lab.

A story is a file in `stories/` with these keys:

    cluster: ha       The lab simulates `clusters/ha.yaml`, with `ha.scenario.yaml` if it exists.
    always: {...}     A scenario for every command.
    setup: [STEP]     Commands that must exit 0. Stories with the same beginning share its result.
    with: {...}       A scenario for the commands of `then`.
    then: [STEP]      The commands under test.
    stops: {GATE: VERDICT}
                      The gates that stop the last command. Without this key, it must exit 0.
    says: [TEXT]      What the last command must print.

A step is a command line, `pass NODE...` for `next` and `node` on each node, or a mapping with the
keys `run`, `exit` (the expected status), `with` (a scenario for this command), and `ahead` (the
seconds by which this workstation's clock is fast when it stores its events).

Besides the lab's own keys, a scenario may have `apps`, which `apps.py` describes.
"""

import fcntl
import hashlib
import json
import shlex
import shutil
from dataclasses import dataclass
from datetime import datetime, timedelta
from pathlib import Path

import yaml

from rke2_acceptance.cli.rolls import to_pytest_arguments
from selftests.operations.rolls.cases.apps import build_app
from selftests.session.suite import suite

CLUSTERS = Path(__file__).with_name("clusters")
STORIES = Path(__file__).with_name("stories")
# A busy machine must not decide a verdict, and a long timeout costs time only if a gate fails.
_PATIENT_LIMITS = {"roll_node": 60, "roll_recovery": 30, "roll_idle": 60, "roll_settle": 0.001}
_SHORT_LIMITS = {"roll_node": 0.5, "roll_recovery": 0.5, "roll_idle": 30, "roll_settle": 0.001}


@dataclass(frozen=True)
class Outcome:
    """The exit status and output of a command, and its gates that are FAIL or UNKNOWN."""

    status: int
    text: str
    stopped: dict


class Player:
    """Plays stories, and keeps the state after each setup command in the directory `shared`."""

    def __init__(self, shared):
        self.shared = shared
        shared.mkdir(mode=0o700, exist_ok=True)

    def play(self, story, directory):
        """Play a story, assert that it ends as it says, and return the last command's outcome."""
        cluster = CLUSTERS / f"{story['cluster']}.yaml"
        common = cluster.with_suffix(".scenario.yaml")
        always = [yaml.safe_load(common.read_text())] if common.exists() else []
        always.append(story.get("always", {}))
        setup = story.get("setup", [])
        command = _as_mapping([*setup, *story["then"]][0])["run"].split()[0]
        stage = self.shared / cluster.stem
        (stage / "reports").mkdir(mode=0o700, parents=True, exist_ok=True)
        for step in _expand(setup, command):
            stage = self._build_stage(stage, cluster, step, always)
        shutil.copytree(stage / "reports", directory / "reports")
        steps = list(_expand(story["then"], command))
        if "stops" in story:
            steps[-1] = {"exit": 1} | steps[-1]
        for step in steps:
            outcome = run_step(directory, cluster, step, [*always, story.get("with", {})])
        assert outcome.stopped == story.get("stops", {}), outcome.text
        for phrase in story.get("says", ()):
            assert phrase in " ".join(outcome.text.split()), outcome.text
        return outcome

    def _build_stage(self, previous, cluster, step, scenarios):
        """Return the directory with the state after one more step, and run it only once."""
        key = json.dumps([previous.name, step, [part for part in scenarios if part]])
        stage = self.shared / hashlib.sha256(key.encode()).hexdigest()[:16]
        with stage.with_suffix(".lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            # The lab refers to its snapshots by their paths, so a stage is built in its place.
            if not (stage / "complete").exists():
                shutil.rmtree(stage, ignore_errors=True)
                shutil.copytree(previous / "reports", stage / "reports")
                run_step(stage, cluster, step, scenarios)
                (stage / "complete").touch()
        return stage


def _as_mapping(step):
    return {"run": step} if isinstance(step, str) else step


def _expand(steps, command):
    """Yield each step as a mapping, with `pass NODE...` replaced by its commands."""
    for step in map(_as_mapping, steps):
        first, *names = step["run"].split()
        if first != "pass":
            yield step
            continue
        for name in names:
            yield step | {"run": f"{command} next {name}"}
            yield step | {"run": f"{command} node {name}"}


def combine_scenarios(parts, limits):
    """Return one scenario of the lab. A later part replaces an earlier part's app."""
    apps = {name: app for part in parts for name, app in part.get("apps", {}).items()}
    scenario = {
        "name": "story",
        "faults": [{"limit": {"name": name, "value": value}} for name, value in limits.items()],
        "objects": [item for name, app in apps.items() if app for item in build_app(name, **app)],
        "replies": [],
    }
    for part in parts:
        for key in ("faults", "objects", "replies"):
            scenario[key] += part.get(key, ())
    return scenario


def run_step(directory, cluster, step, scenarios):
    """Run one command with the reports in `directory`, and assert its exit status."""
    reports = directory / "reports"
    expected_status = step.get("exit", 0)
    limits = _SHORT_LIMITS if expected_status else _PATIENT_LIMITS
    scenario = directory / "scenario.yaml"
    scenario.write_text(json.dumps(combine_scenarios([*scenarios, step.get("with", {})], limits)))
    logged = len(_read_log(reports))
    stored = _list_events(reports)
    command, *arguments = shlex.split(step["run"])
    ended = suite(
        *to_pytest_arguments(command, arguments),
        "--lab",
        f"--lab-inventory={cluster}",
        f"--scenario={scenario}",
        f"--reports={reports}",
    )
    assert ended.status == expected_status, f"{step['run']}\n{ended.screen}"
    if "ahead" in step:
        for path in _list_events(reports) - stored:
            _postdate(path, step["ahead"])
    lines = _read_log(reports)[logged:]
    verdicts = {line["gate"]: line["verdict"] for line in lines if line["kind"] == "gate"}
    stopped = {gate: word for gate, word in verdicts.items() if word in {"FAIL", "UNKNOWN"}}
    return Outcome(ended.status, ended.text, stopped)


def _read_log(reports):
    logs = sorted(reports.glob("*/apply-log.jsonl"))
    return [json.loads(line) for log in logs for line in log.read_text().splitlines()]


def _list_events(reports):
    return set(reports.glob(".*/rolls/*/*.json"))


def _postdate(path, seconds):
    entry = json.loads(path.read_text())
    at = datetime.fromisoformat(entry["event"]["at"]) + timedelta(seconds=seconds)
    entry["event"]["at"] = at.isoformat()
    path.write_text(json.dumps(entry) + "\n")
