"""The plan of phase W matches the commands that are actually sent."""

import json
from dataclasses import replace

import pytest

from rke2_acceptance.cluster.queries.requests import KUBERNETES
from rke2_acceptance.procedures.gates import Phase
from selftests.components.joined import NODES
from selftests.drills.plans import blocks, differences
from selftests.drills.test_plan import is_command
from selftests.passed import pass_all_before
from selftests.session.suite import log_lines, suite


@pytest.mark.thorough
def test_the_commands_of_drain_and_reboot_match_the_plan(tmp_path):
    planned = suite("--plan", "--lab", f"--reports={tmp_path / 'plan'}", "-m", "gate_w")
    assert planned.status == 0, planned.text
    assert "depend on the results" not in planned.text
    reports = tmp_path / "run"
    reports.mkdir()
    pass_all_before(reports, Phase.W)
    result = suite("--lab", f"--reports={reports}", "-m", "gate_w", "--authorize=ada")
    assert result.status == 0, result.text
    log = log_lines(reports)
    run = log[-1]["run"]
    text = planned.text.replace("<run>", run)
    for number, name in enumerate(NODES):
        text = text.replace(f"<endpoint of {name}>", f"10.64.{number}.118")
    plan = [replace(block, sent=frozenset(map(str.lower, block.sent))) for block in blocks(text)]
    (lab,) = (reports / ".lab" / "runs").iterdir()
    lines = [json.loads(line) for line in (lab / "commands.jsonl").read_text("utf-8").splitlines()]
    sent = [f"{line['host']} $ {line['command']}".lower() for line in lines]
    sent = [entry for entry in sent if is_shell(entry) and not may_be_lost(entry)]
    wanted_in_order = [
        block.only(lambda entry: is_command(entry) and not may_be_lost(entry)) for block in plan
    ]
    assert differences(wanted_in_order, sent) == []
    for gate in ("W-1", "W-2"):
        gate_blocks = [block for block in plan if block.section == gate]
        wanted = {
            entry for block in gate_blocks for entry in block.sent if KUBERNETES.lower() in entry
        }
        (record,) = (entry for entry in log if entry["kind"] == "gate" and entry["gate"] == gate)
        requested = {
            f"bastion -> {entry['host']} {entry['request']}".lower()
            for entry in record["evidence"]
            if entry["host"] == KUBERNETES
        }
        assert requested == wanted, gate


def may_be_lost(sent):
    """Return whether the command goes to the rebooting machine, which may never log it."""
    rebooting = sent.startswith("rke-platform02 $ ")
    return rebooting and ("random/boot_id" in sent or ("show" in sent and "rke2-drill-" in sent))


def is_shell(sent):
    """Return whether the request is a shell command rather than an API request."""
    return " $ get " not in sent
