"""Tests of E.3 and E.4, which check the agents on servers and the operator."""

import pytest

from selftests.components.cilium.verdicts import expect
from selftests.components.installed import build_cilium_world

NOT_READY = {"key": "node.cilium.io/agent-not-ready", "effect": "NoSchedule"}
OTHER = {"key": "node.cilium.io/agent-not-ready-soon", "effect": "NoSchedule"}
NOON = "2026-11-30T12:00:00Z"


def containers(world, pod):
    return world.pod(pod)["status"]["containerStatuses"]


def remove_app_labels(world):
    for pod in world.pods:
        pod["metadata"]["labels"].pop("k8s-app", None)


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("change", "message"),
    [
        (lambda world: world.remove("cilium-1"), "Cilium agent: no pod on rke-cp02"),
        (lambda world: world.copy("cilium-1", "cilium-x"), "2 pods on rke-cp02"),
        (
            lambda world: world.pod("cilium-1")["spec"].update(nodeName="rke-cp01"),
            "no pod on rke-cp02",
        ),
        (lambda world: containers(world, "cilium-2")[0].update(ready=False), "Running, not Ready"),
        (lambda world: containers(world, "cilium-2").clear(), "no container yet"),
        (
            lambda world: world.pod("cilium-0")["metadata"].update(deletionTimestamp=NOON),
            "Terminating",
        ),
        (lambda world: world.pod("cilium-0")["status"].update(phase="Pending"), "Pending"),
        (remove_app_labels, "k8s-app=cilium"),
        (
            lambda world: world.taint("rke-cp02", NOT_READY),
            f"cp02 still has the taint {NOT_READY['key']}",
        ),
        (lambda world: world.taint("rke-cp02", NOT_READY), "logs -l io.cilium/app=operator"),
        (lambda world: world.nodes.pop("rke-cp03"), "rke-cp03 is not registered"),
    ],
)
def test_a_missing_or_unready_agent_fails(change, message):
    change(world := build_cilium_world())
    assert expect(world, "E.3", "FAIL", message).waited == world.cluster.limits.cilium_status


def test_only_control_plane_nodes_are_checked(world):
    world.remove("cilium-4")
    world.taint("rke-platform03", NOT_READY)
    world.taint("rke-cp01", OTHER)
    expect(world, "E.3", "PASS")


def test_an_agent_that_comes_late_is_waited_for(world):
    world.taint("rke-cp02", NOT_READY)
    world.later(250, lambda: world.taint("rke-cp02"))
    outcome = expect(world, "E.3", "PASS")
    assert 250 <= outcome.waited < 270


def test_one_operator_is_enough(world):
    world.remove("operator-2")
    outcome = expect(world, "E.4", "PASS")
    assert outcome.facts["operators"] == {"operator-1": "rke-cp01"}


def test_no_operator_names_the_label(world):
    world.remove("operator")
    expect(world, "E.4", "FAIL", "io.cilium/app=operator")


def test_an_operator_that_is_not_ready_fails(world):
    world.pod("operator-1")["status"]["containerStatuses"][0]["ready"] = False
    expect(world, "E.4", "FAIL")
