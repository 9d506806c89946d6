"""`before --network` on the lab, and the pods that a killed network test leaves behind."""

import pytest

from rke2_acceptance.cli.rolls import to_pytest_arguments
from selftests.session.suite import WETOPI, log_lines, suite

pytestmark = pytest.mark.thorough


BEFORE = "maintenance before restart agent-1 --network"
NAMESPACE = "rke2-acceptance-network-killed"


def blocked(node):
    return {"faults": [{"overlay-blocked": {"node": node}}]}


@pytest.mark.extended
def test_a_changed_node_whose_overlay_port_is_blocked_fails(player, tmp_path):
    story = {
        "cluster": "ha",
        "setup": [BEFORE, "maintenance next agent-1"],
        "then": ["maintenance node agent-1"],
        "with": {"faults": [{"network-breaks-after-change": {"node": "agent-1"}}]},
        "stops": {"node.network": "FAIL"},
        "says": ["8472"],
    }
    player.play(story, tmp_path)
    (log,) = (tmp_path / "reports").glob("*/apply-log.jsonl")
    lines = log_lines(tmp_path / "reports", log.parent.name)
    done = [line["step"] for line in lines if line.get("state") == "done"]
    made = [step.removeprefix("make ") for step in done if step.startswith("make Namespace")]
    assert made
    assert all(f"remove {name}" in done for name in made)


@pytest.mark.extended
def test_after_tests_the_nodes_that_the_roll_has_not_changed_too(player, tmp_path):
    story = {
        "cluster": "ha",
        "setup": [BEFORE, "pass agent-1"],
        "then": ["maintenance after"],
        "with": blocked("agent-2"),
        "stops": {"after.network": "FAIL"},
        "says": ["--accept='after.network=agent-2: REASON'"],
    }
    player.play(story, tmp_path)


def test_the_pods_of_a_killed_test_are_no_workloads_and_go_before_the_node(player, tmp_path):
    labels = {
        "app.kubernetes.io/managed-by": "rke2-acceptance",
        "rke2-acceptance/run": "20260101T000000Z-000000",
        "rke2-acceptance/test": "network",
    }
    metadata = {"labels": labels, "creationTimestamp": "now-2d"}
    pod = {
        "metadata": metadata,
        "spec": {"nodeName": "agent-1", "containers": [{"name": "main", "image": "missing"}]},
        "status": {"phase": "Pending"},
    }
    leftovers = {
        "faults": [{"limit": {"name": "network_pod_ready", "value": 0.1}}],
        "objects": [
            {"kind": "Namespace", "name": NAMESPACE, "merge": {"metadata": metadata}},
            {"kind": "Pod", "namespace": NAMESPACE, "name": "probe", "merge": pod},
        ],
    }
    story = {
        "cluster": "ha",
        "always": leftovers,
        "setup": ["maintenance before restart agent-1 --drain"],
        "then": ["maintenance next agent-1"],
        "says": [f"removed the test pods that had been left in {NAMESPACE}"],
    }
    player.play(story, tmp_path)


def test_the_plan_lists_the_objects_of_the_test():
    arguments = to_pytest_arguments("upgrade", ["before", "--to=v1.36.4+rke2r1", "--network"])
    plan = suite(*arguments, "--checks=anywhere", "--plan", f"--inventory={WETOPI}").text
    section = plan.partition("\nbefore.network")[2].partition("\n\n")[0]
    assert all(f"make {kind}" in section for kind in ("Namespace", "Pod", "Service"))
    assert "a plan does not run custom checks" in plan
