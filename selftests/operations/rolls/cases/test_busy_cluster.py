"""A minor upgrade of a cluster whose users keep working needs no acceptance."""

import pytest

from selftests.operations.health.cluster_changes import condition, owned_by, pod, put, waiting

NODES = ("server-1", "server-2", "server-3", "agent-1", "agent-2")
FAILED_RUN = {"startTime": "now-1h", **condition("Failed", "True")}
CRON_JOB_RUNS = [
    put("Job", "shop/report-1", owned_by("CronJob", "report"), status=FAILED_RUN),
    put("Job", "shop/report-2", owned_by("CronJob", "report"), status={"startTime": "now-5s"}),
    pod(
        "shop/report-2-x",
        waiting("ContainerCreating"),
        not_ready_since="now-5s",
        metadata=owned_by("Job", "report-2"),
        spec={"nodeName": "agent-1"},
    ),
]
STARTING = "agent-1=ContainerCreating"
BUSY_APPS = [
    # An autoscaler wants more than there is room for, and an operator adds a replica.
    {
        "shop/web": {"want": 5, "pods": [*NODES[3:], "agent-2", STARTING, "=Unschedulable"]},
        "db/orders": {"owner": "Cluster", "pods": [*NODES[3:], STARTING]},
    },
    # A deployment begins, and a preview is replaced by one that is broken.
    {
        "shop/web": {"want": 3, "pods": [*NODES[3:], STARTING], "generation": 2, "updated": 1},
        "shop/preview-17": None,
        "shop/preview-18": {"want": 1, "pods": ["agent-2=CrashLoopBackOff"]},
    },
    # The deployment advances.
    {"shop/web": {"want": 3, "pods": [*NODES[3:], STARTING], "generation": 2, "updated": 2}},
    # The autoscaler scales down, and the operator removes a replica again.
    {"shop/web": {"want": 1, "pods": ["agent-1"], "generation": 3}},
    {"shop/web": {"want": 3, "pods": ["agent-1", STARTING, STARTING], "generation": 4}},
]


def build_activity(apps, rollout_seconds=0):
    """Return the scenario of one moment on the busy cluster."""
    scenario = {
        "apps": {"db/orders": {"owner": "Cluster", "pods": NODES[3:]}} | apps,
        "objects": [item for change in CRON_JOB_RUNS for item in change["objects"]],
    }
    if rollout_seconds:
        scenario["faults"] = [{"add-on-rollout-takes": {"seconds": rollout_seconds}}]
    return scenario


@pytest.mark.thorough
@pytest.mark.extended
def test_every_step_of_a_minor_upgrade_exits_0(player, tmp_path):
    steps = [{"run": "upgrade before --to=v1.37.0+rke2r1", "with": build_activity(BUSY_APPS[0])}]
    for name, apps in zip(NODES, BUSY_APPS, strict=True):
        # The first server has updated the charts, so the add-ons roll out before the second goes.
        rollout_seconds = 3 if name == "server-2" else 0
        steps.append({"run": f"upgrade next {name}", "with": build_activity(apps, rollout_seconds)})
        steps.append({"run": f"upgrade node {name}", "with": build_activity(apps)})
    steps.append({"run": "upgrade after", "with": build_activity(BUSY_APPS[-1])})
    player.play({"cluster": "ha", "then": steps, "says": ["The roll is complete"]}, tmp_path)
