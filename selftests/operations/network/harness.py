"""Runs the network test in this process against the embedded lab, without pytest or a log."""

import json
from contextlib import contextmanager
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from pathlib import Path

import msgspec

from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.cluster.queries.context import Context
from rke2_acceptance.cluster.queries.kube.namespaces import Namespaces
from rke2_acceptance.cluster.queries.polling import poll_until
from rke2_acceptance.cluster.transport.remote_client import RemoteClient
from rke2_acceptance.cluster.transport.ssh.bastion import BastionTransport
from rke2_acceptance.drills.sandbox.sandbox import Sandbox
from rke2_acceptance.lab import scenario
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.server import LabSettings
from rke2_acceptance.operations.network.check import check_network
from rke2_acceptance.records.applylog.network import MATRIX, SUSPECTED, Matrix
from selftests.operations.health.harness import load_example, serve_lab


@dataclass(frozen=True)
class Outcome:
    """What a run found, which requests it sent, and which namespaces remain after it."""

    findings: list
    facts: dict
    requests: list
    namespaces: list

    @property
    def summary(self):
        """Return the level and the id of each finding."""
        return [f"{finding.level} {finding.id}" for finding in self.findings]

    @property
    def matrix(self):
        return msgspec.convert(self.facts[MATRIX], Matrix)

    @property
    def suspected(self):
        """Return the suspected cause of the only finding."""
        (finding,) = self.findings
        (line,) = (line for line in finding.details if line.startswith(SUSPECTED))
        return line


def _load_change(directory, change):
    if callable(change):
        return scenario.Scenario(Path("test"), "test", {}, None, (), (), (change,), ())
    if isinstance(change, dict):
        path = directory / "scenario.yaml"
        path.write_text(json.dumps({"name": "test", **change}))
        change = path
    return scenario.load_scenario(change)


@contextmanager
def connect(directory, *changes, nodes=6, example=None, limits=None, **fields):
    """Provide a client for a new lab. The changes are as in the harness of health."""
    scenarios = tuple(_load_change(directory, change) for change in changes)
    played = load_example(example) if example else None
    settings = LabSettings(directory, scenarios, nodes, Phase.from_name("g"), cluster=played)
    with serve_lab(settings) as (_, path, _):
        cluster = load_inventory(path)
        # The lab shortens these for scenarios, but a loaded machine needs time to start pods.
        patient = {"network_pod_ready": 60, "network_accept": 60, "trial_settles": 60}
        patient |= {"trial_removal": 60, "trial_lives": 600, "network_service": 0.1}
        cluster = replace(
            cluster,
            limits=replace(cluster.limits, **patient | (limits or {})),
            ssh_config=path.with_name("ssh_config") if example else None,
            **fields,
        )
        client = RemoteClient(cluster, BastionTransport(cluster))
        try:
            yield client
        finally:
            client.close()


def create_sandbox(client, run="run-1"):
    return Sandbox(
        client.cluster,
        client,
        run,
        "network",
        client.clear_cache,
        lambda *_, **__: True,
        poll_until,
    )


def run_on(client, *, run="run-1", focus=(), exclude=()):
    """Run the test with this client, and remove its namespace."""
    ctx = Context(client.cluster, client, "network", datetime.now(UTC), {}, wait=poll_until)
    sandbox = create_sandbox(client, run)
    try:
        findings = check_network(ctx, sandbox, focus, exclude)
    finally:
        sandbox.clean_up()
    requests = [result.request for result in client.pop_evidence()]
    namespaces = Namespaces(client.cluster, client).all_namespaces.refresh()
    remaining = [item.name for item in namespaces if item.name.startswith("rke2-acceptance-")]
    return Outcome(findings, ctx.facts, requests, remaining)


def run_network(directory, *changes, focus=(), exclude=(), **options):
    """Run the test on a new lab."""
    with connect(directory, *changes, **options) as client:
        return run_on(client, focus=focus, exclude=exclude)
