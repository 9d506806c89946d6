"""Replays a scenario of read-only gates in this process, without pytest, a log or a report.

A whole run adds the exit status, the blocking of gates and the advice, and those follow from the
verdicts. So of the scenarios that have the same verdicts, only the first needs a whole run.
"""

import json

from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.cluster.transport.remote_client import RemoteClient
from rke2_acceptance.cluster.transport.ssh.bastion import BastionTransport
from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.scenario import load_scenario
from rke2_acceptance.lab.server import LabSettings
from rke2_acceptance.procedures.gates import GATES
from selftests.components.gate_runner import run_gate
from selftests.golden.files import assert_golden_verdicts, read_golden_verdicts
from selftests.operations.health.harness import serve_lab
from selftests.scenarios.comparing import expected, get_scenario_name

# What the log of a whole run says about the earlier phases.
_ALL_PASSED = {gate.id: Verdict.PASS for gate in GATES}


class _Client(RemoteClient):
    """A real client with the method that `run_gate` calls on its fake one."""

    forget = RemoteClient.clear_cache


def replay_in_process(path, directory, phase, applied_before=frozenset()):
    """Run the gates that have golden verdicts for the scenario, and assert what they decide."""
    scenario = load_scenario(path)
    name = get_scenario_name(path)
    outcomes = {}
    settings = LabSettings(directory, (scenario,), phase=Phase.from_name(phase))
    with serve_lab(settings) as (lab, inventory, _):
        cluster = load_inventory(inventory)
        client = _Client(cluster, BastionTransport(cluster))
        try:
            for key in read_golden_verdicts()[name]:
                gate, _, node = key.removesuffix("]").partition("[")
                outcomes[key] = run_gate(client, gate, node, applied_before, _ALL_PASSED)
        finally:
            client.close()
    assert lab.list_warnings() == []
    verdicts = {key: outcome.verdict for key, outcome in outcomes.items()}
    unexpected = {
        key: outcome.text
        for key, outcome in outcomes.items()
        if outcome.verdict not in expected(scenario, key)
    }
    assert not unexpected
    assert_golden_verdicts(name, verdicts, str(outcomes))
    commands = (lab.run_directory / "commands.jsonl").read_text().splitlines()
    assert [line for line in commands if not json.loads(line)["known"]] == []
