"""Tests that W-2 fails for a Cilium agent that keeps restarting after the reboot."""

import json
from datetime import UTC, datetime, timedelta

import pytest

from rke2_acceptance.cluster.queries.kube.pods import parse_pods
from rke2_acceptance.cluster.queries.query import Observer
from rke2_acceptance.components.workers.agent_restarts import check_agent_restarts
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
        if check_agent_restarts(pods_before, pods_after, node, Observer(world.cluster, world))[0]
    ]
    assert warned == [agent["spec"]["nodeName"]] * count


@pytest.mark.parametrize("ahead", [0, 3600, -3600])
@pytest.mark.parametrize(("uptime", "level"), [(0, "FAIL"), (70, "WARN"), (None, "FAIL")])
def test_the_agent_is_cleared_by_its_nodes_clock_and_old_restarts_add_no_time(ahead, uptime, level):
    world = build_joined_world()
    agent = world.pod("cilium-")
    node = world.cluster.node(agent["spec"]["nodeName"])
    world.ahead[node.name] = ahead
    status = agent["status"]["containerStatuses"][0]
    status["restartCount"] = 40
    before = parse_pods(json.dumps(build_pod_list([agent]))).pods
    ended_at = f"{datetime.now(UTC) + timedelta(seconds=ahead - (uptime or 0)):%FT%TZ}"
    running = {"running": {"startedAt": ended_at}}
    status |= {
        "restartCount": 44,
        "state": {"waiting": {"reason": "CrashLoopBackOff"}} if uptime is None else running,
        "lastState": {"terminated": {"startedAt": ended_at, "finishedAt": ended_at}},
    }
    after = parse_pods(json.dumps(build_pod_list([agent]))).pods
    (finding,), remaining = check_agent_restarts(
        before, after, node, Observer(world.cluster, world)
    )
    assert (finding.level, bool(remaining)) == (level, level == "FAIL")
