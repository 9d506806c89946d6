"""Tests that W-2 warns about a Cilium agent that keeps restarting after the reboot."""

import json

import pytest

from rke2_acceptance.cluster.queries.kube.pods import parse_pods
from rke2_acceptance.components.workers.reboot_warnings import list_agent_restart_warnings
from selftests.components.joined import build_joined_world, build_pod_list


@pytest.mark.parametrize(
    ("before", "after", "changes", "count"),
    [
        (0, 4, {}, 1),
        (40, 44, {}, 1),
        (40, 4, {"uid": "replaced"}, 1),
        (0, 3, {}, 0),
        (40, 41, {}, 0),
        (0, 4, {"labels": {"k8s-app": "other"}}, 0),
    ],
)
def test_only_the_restarts_of_the_drill_count_and_one_is_free(before, after, changes, count):
    world = build_joined_world()
    agent = world.pod("cilium-")

    def list_pods(restarts):
        agent["status"]["containerStatuses"][0]["restartCount"] = restarts
        return parse_pods(json.dumps(build_pod_list(world.pods))).pods

    pods_before = list_pods(before)
    agent["metadata"] |= changes
    pods_after = list_pods(after)
    warned = [
        node.name
        for node in world.cluster.nodes
        if list_agent_restart_warnings(pods_before, pods_after, node, 2)
    ]
    assert warned == [agent["spec"]["nodeName"]] * count
