"""A roll can be completed although its inventory changes, and names what it has left behind."""

import json

import pytest

from selftests.operations.rolls.cases.player import CLUSTERS, run_step

pytestmark = pytest.mark.thorough

BEFORE = "upgrade before --to=v1.36.4+rke2r1 --accept='next.outage: announced'"


@pytest.fixture
def run(tmp_path):
    """Provide a function that runs a command on the cluster `edge`, and returns its output."""

    def run(command, status=0, **scenario):
        step = {"run": command, "exit": status}
        return run_step(tmp_path, CLUSTERS / "edge.yaml", step, [scenario]).text

    return run


def set_original_agents(directory, agents):
    """Make the stored roll look as if its inventory had had these agents."""
    path = next(directory.glob("reports/.*/rolls/*/00000001.json"))
    entry = json.loads(path.read_text())
    names = ["server-1", *agents]
    entry["event"]["data"] |= {"inventory": names, "order": names}
    path.write_text(json.dumps(entry))


@pytest.mark.extended
def test_an_upgrade_follows_the_changes_of_the_inventory_and_the_cluster(run, tmp_path):
    run(BEFORE)
    set_original_agents(tmp_path, ["agent-1", "agent-9"])
    registered = [{"node-extra": {"name": "agent-9", "address": "192.0.2.29"}}]
    assert "next --skip='agent-9: REASON'" in run("upgrade next", status=4, faults=registered)
    text = " ".join(run("upgrade watch").split())
    assert "completed, 3 of 3 nodes passed, agent-9 skipped" in text


@pytest.mark.extended
def test_status_names_a_skipped_agent_until_it_runs_the_target(run, tmp_path):
    assert "Did you mean agent-1?" in run(f"{BEFORE} --skip='agent1: repair'", status=4)
    run(f"{BEFORE} --skip='agent-1: repair'")
    run("upgrade watch")
    status = json.loads(run("upgrade status --json"))
    assert status["outcome"] == "completed"
    assert status["remaining"] == []
    assert status["skipped"] == {"agent-1": "repair"}
    upgraded = [{"node-upgraded": {"node": "agent-1", "version": "v1.36.4+rke2r1"}}]
    assert "skipped" in run("upgrade status")
    assert "skipped" not in run("upgrade status", faults=upgraded).replace(str(tmp_path), "")
