"""Runs single health checks in this process, against the embedded lab at phase g.

Neither pytest nor a log is started, and ordinary requests bypass SSH and TLS.

    def test_restarts(lab):
        lab.run("H13", ago=timedelta(hours=24))
        result = lab.run("H13", fault("unit-restarted", times=47))
        assert (result.verdict, result.codes) == ("FAIL", {"H13.restarts"})

Every run gets a new, healthy cluster with only the changes that it names. The history of the
checks is kept from one run to the next.
"""

import asyncio
import json
import threading
from concurrent.futures import Future
from contextlib import contextmanager
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

from rke2_acceptance.cluster.inventory.health_checks import find_check
from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.cluster.queries.findings import Finding
from rke2_acceptance.cluster.queries.prefetch import prefetch
from rke2_acceptance.cluster.transport.remote_client import RemoteClient
from rke2_acceptance.cluster.transport.ssh.bastion import BastionTransport
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError, Verdict
from rke2_acceptance.lab import scenario
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.server import Lab, LabSettings
from rke2_acceptance.operations.health.context import HealthContext
from rke2_acceptance.operations.health.registry import (
    list_run_checks,
    require_health_check,
    with_path_lookups,
)
from rke2_acceptance.records.applylog.health.history import HealthHistory
from rke2_acceptance.records.applylog.health.results import get_findings, get_measurements
from rke2_acceptance.records.applylog.record import GateRecord
from selftests.in_process_client import InProcessClient

ROOT = Path(__file__).resolve().parents[3]
IDENTITY = "the lab's cluster"


def fault(fault_name, /, **parameters):
    """Return the part of a scenario that applies a fault of the lab."""
    return {"faults": [{fault_name: parameters} if parameters else fault_name]}


def reply(host, command, stdout="", **fields):
    """Return the part of a scenario that answers the commands matching a regular expression."""
    return {"replies": [{"host": host, "command": command, "stdout": stdout, **fields}]}


def merge(kind, patch, **selector):
    """Return the part of a scenario that patches objects, or creates the one that it names."""
    return {"objects": [{"kind": kind, "merge": patch, **selector}]}


def delete(kind, **selector):
    """Return the part of a scenario that deletes objects."""
    return {"objects": [{"kind": kind, "delete": True, **selector}]}


def load_example(name):
    """Return the cluster of an example inventory. Only a lab may play it."""
    return load_inventory(ROOT / f"inventories/examples/{name}.yaml")


def timestamp(**age):
    """Return a time in the past for `merge`, in whole minutes: `timestamp(minutes=5)`.

    The lab resolves it when it applies the change, so it does not age in a table of test cases.
    """
    return f"now-{timedelta(**age) // timedelta(minutes=1)}m"


@dataclass(frozen=True)
class Result:
    """The outcome of one check. A check with warnings has the verdict PASS."""

    verdict: str
    findings: list[Finding]
    measurements: list
    facts: dict

    @property
    def codes(self):
        """Return the codes of all findings."""
        return {finding.code for finding in self.findings}

    @property
    def levels(self):
        """Return the worst level of each finding, by its id: `{"H16.cordoned a": "FAIL"}`."""
        return {finding.id: finding.level.value for finding in reversed(self.findings)}

    @property
    def text(self):
        """Return the headlines, details and advice of all findings."""
        return "\n".join(
            line for f in self.findings for line in (f.headline, *f.details, *f.diagnose, *f.fix)
        )

    def value(self, name, subject=""):
        """Return the value of one measurement."""
        (value,) = (m.value for m in self.measurements if (m.name, m.subject) == (name, subject))
        return value


class HealthLab:
    """A series of health runs on one cluster. The fixture `lab` provides one.

    Attributes:
        history: What the earlier runs recorded. Increase `history.drills` to simulate a drill.
        requests: The requests that the checks of the last run used.
        batched: The requests that were prefetched by the last run with `batch=True`.
    """

    def __init__(self, directory):
        self.directory = directory
        self.history = HealthHistory()
        self.requests = []
        self.batched = set()
        self._facts = {}

    def run(self, check, *changes, parts=(), **options):
        """Run one check, and return its `Result`.

        Args:
            check: Its id or name. All of its functions are run, unless `parts` is given.
            changes: Parts of a scenario (dictionaries), scenario files, or functions that change
                the lab's `World`.
            parts: Functions such as `check_pods`, to run instead of the check's own.
            options: See `run_all`.
        """
        check = getattr(find_check(check), "id", check)
        test = (lambda ctx: with_path_lookups(ctx).require(*parts)) if parts else None
        return self._run({check: test or require_health_check}, changes, **options)[check]

    def run_all(self, checks, *changes, **options):
        """Run several checks on the same cluster, and return their results by id.

        Args:
            checks: Their ids.
            changes: See `run`.
            options: `ago` is a `timedelta` that dates the run back, to build a history (the lab's
                own clock does not move). `limits` is a dictionary of limits. `phase` and `nodes`
                choose the lab, and `example` is the name of an example, or a `Cluster`, to play.
                `adapt` changes the `Cluster` that the checks see, and `roll` is an open `Roll`.
                Anything else replaces that attribute of the `Cluster`, such as
                `platform_namespaces=("argocd",)`.
        """
        return self._run(dict.fromkeys(checks, require_health_check), changes, **options)

    def _run(
        self,
        tests,
        changes,
        *,
        ago=timedelta(),
        limits=None,
        phase="g",
        nodes=6,
        example=None,
        adapt=lambda cluster: cluster,
        roll=None,
        batch=False,
        **cluster,
    ):
        scenarios = tuple(map(self._load_scenario, changes))
        played = load_example(example) if isinstance(example, str) else example
        settings = LabSettings(
            self.directory, scenarios, nodes, Phase.from_name(phase), cluster=played
        )
        with serve_lab(settings) as (lab, path, loop):
            loaded = load_inventory(path)
            chosen = replace(loaded.limits, **(limits or {}))
            ssh_config = path.with_name("ssh_config") if example else None
            loaded = replace(loaded, limits=chosen, ssh_config=ssh_config, **cluster)
            loaded = adapt(loaded)
            # A batch is what a real run sends, so it takes the real transport.
            if batch:
                client = RemoteClient(loaded, BastionTransport(loaded))
            else:
                client = InProcessClient(loaded, lab, loop)
            try:
                if batch:
                    prefetch(client, list_run_checks(loaded, tests), include_secrets=True)
                    self.batched = set(client._cache)
                now = datetime.now(UTC) - ago
                results = {
                    id_: self._check(id_, test, client, now, roll) for id_, test in tests.items()
                }
                self.requests = [result.request for result in client.pop_evidence()]
                return results
            finally:
                client.close()

    def _check(self, check, test, client, now, roll):
        facts = {}
        ctx = HealthContext(
            client.cluster,
            client,
            check=check,
            now=now,
            facts=facts,
            previous_facts=self._facts.get(check, {}),
            history=self.history.get(IDENTITY, check),
            drill_count=self.history.count_drills(check),
            roll=roll,
        )
        try:
            test(ctx)
            verdict = Verdict.PASS
        except CheckFailedError:
            verdict = Verdict.FAIL
        except InconclusiveError:
            verdict = Verdict.UNKNOWN
        # The next run reads the facts from the log, where they are JSON.
        self._facts[check] = facts = json.loads(json.dumps(facts))
        record = GateRecord(check, None, verdict, "", now, 0.0, facts=facts, identity=IDENTITY)
        self.history.add(record)
        return Result(verdict.value, get_findings(record), get_measurements(record), facts)

    def _load_scenario(self, change):
        if callable(change):
            return scenario.Scenario(Path("test"), "test", {}, None, (), (), (change,), ())
        if isinstance(change, dict):
            path = self.directory / "scenario.yaml"
            path.write_text(json.dumps({"name": "test", **change}))
            return scenario.load_scenario(path)
        return scenario.load_scenario(change)


@contextmanager
def serve_lab(settings):
    """Run a lab in a thread, and provide it with the path of its inventory and its event loop."""
    started = Future()

    async def serve():
        try:
            lab, stop = Lab(settings), asyncio.Event()
            started.set_result((lab, await lab.start(), asyncio.get_running_loop(), stop))
        except Exception as error:
            started.set_exception(error)
            return
        await stop.wait()
        await lab.stop()

    thread = threading.Thread(target=lambda: asyncio.run(serve()), daemon=True)
    thread.start()
    lab, path, loop, stop = started.result()
    try:
        yield lab, path, loop
    finally:
        loop.call_soon_threadsafe(stop.set)
        thread.join()
