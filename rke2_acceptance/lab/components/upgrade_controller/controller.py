"""Selects nodes for each Plan, and runs one Job on each, as system-upgrade-controller does."""

from __future__ import annotations

import asyncio
import hashlib
from typing import TYPE_CHECKING

from rke2_acceptance.lab.api.builders import CONTROL_PLANE_ROLE_KEY
from rke2_acceptance.lab.api.objects import get_object_key
from rke2_acceptance.lab.api.selectors import get_nested_field, matches_label_selector
from rke2_acceptance.lab.cluster.work_queue import find_ready_api_server
from rke2_acceptance.lab.components.upgrade_controller import jobs
from rke2_acceptance.rolls.state import RELEASE_LABEL

if TYPE_CHECKING:
    from rke2_acceptance.lab.api.objects import KubeObject
    from rke2_acceptance.lab.model.world import World

_POLL_SECONDS = 0.05


def list_rke2_plans(world: World) -> list[KubeObject]:
    """Return the Plans that upgrade RKE2. The lab does not run any others."""
    plans = world.objects.select("Plan")
    return [p for p in plans if "rke2-upgrade" in get_nested_field(p, "spec.upgrade.image")]


def watch_plans(world: World) -> None:
    """Start once a Plan is applied or a node is released, so that a scenario stays as it is."""

    def on_change(_before: KubeObject | None, after: KubeObject | None) -> None:
        if after and (
            after["kind"] == "Plan" or RELEASE_LABEL in after["metadata"].get("labels", ())
        ):
            start(world)

    world.objects.watch(on_change)


def start(world: World) -> None:
    """Start reconciling, if the cluster has a Plan."""
    if not world.upgrade_controller.is_running and list_rke2_plans(world):
        world.upgrade_controller.is_running = True
        world.timeline.start_task(_run(world))


async def _run(world: World) -> int:
    """Reconcile every Plan whenever the API is available."""
    while True:
        await asyncio.sleep(_POLL_SECONDS)
        if find_ready_api_server(world):
            for plan in list_rke2_plans(world):
                _reconcile(world, plan)


def _reconcile(world: World, plan: KubeObject) -> None:
    """Update the Plan's status, start the jobs that are due, and delete those out of turn."""
    spec, old_status = plan.get("spec", {}), plan.get("status", {})
    if not spec.get("version"):
        return  # The lab has no channel server.
    version = spec["version"].replace("+", "-")
    digest = hashlib.sha224(f"{version}{spec.get('serviceAccountName')}".encode()).hexdigest()
    due = [
        node["metadata"]["name"]
        for node in world.objects.iterate("Node")
        if matches_label_selector(spec.get("nodeSelector"), node)
        and node["metadata"]["labels"].get(jobs.get_done_label(plan)) not in {digest, "disabled"}
    ]
    # Nodes that have begun stay selected, and the others are ordered by a hash.
    due.sort(
        key=lambda name: (
            name not in old_status.get("applying", ()),
            hashlib.sha256(f"{name}{digest}".encode()).digest(),
        )
    )
    applying = sorted(due[: spec.get("concurrency", 0)])
    complete = {"type": "Complete", "status": str(not applying)}
    complete["reason"] = "SyncJob" if applying else "Complete"
    resolved = [{"type": name, "status": "True"} for name in ("LatestResolved", "Validated")]
    plan["status"] = {
        "latestVersion": version,
        "latestHash": digest,
        "applying": applying,
        "conditions": [*resolved, complete],
    }
    if plan["status"] != old_status:
        world.objects.put(plan)
    wanted = {jobs.get_job_key(plan, name): name for name in applying}
    for job in world.objects.select("Job", labels={jobs.PLAN_LABEL: plan["metadata"]["name"]}):
        if (key := get_object_key(job)) not in wanted and not job["status"].get("conditions"):
            # This is how a node whose label is removed too early is left cordoned.
            if task := world.upgrade_controller.tasks.pop(key, None):
                task.cancel()
            jobs.delete_job(world, job)
    for key, name in wanted.items():
        if world.objects.peek(*key) is None and _may_start(world, plan):
            job = jobs.create_job(world, plan, name)
            run = jobs.run_job(
                world, plan, job, fails=name in world.upgrade_controller.failing_nodes
            )
            world.upgrade_controller.tasks[key] = world.timeline.start_task(run)


def _may_start(world: World, plan: KubeObject) -> bool:
    """Return whether a `prepare` step, which waits for the servers' kubelets, would be over."""
    return "prepare" not in plan["spec"] or all(
        get_nested_field(node, "status.nodeInfo.kubeletVersion") == plan["spec"]["version"]
        for node in world.objects.iterate("Node")
        if CONTROL_PLANE_ROLE_KEY in node["metadata"]["labels"]
    )
