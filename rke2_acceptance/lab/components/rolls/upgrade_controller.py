"""The simulated system-upgrade-controller, which runs one Job on each node that a Plan selects.

Like the real one, it acts only on events. It does not notice that a node stops matching a Plan or
that a Job is deleted, and it creates Jobs only for a Plan that has changed since it last did so.
"""

import asyncio
import hashlib
from datetime import time
from functools import partial
from zoneinfo import ZoneInfo

from rke2_acceptance.lab.api.objects import CONTROL_PLANE_ROLE_KEY, get_object_key
from rke2_acceptance.lab.api.selectors import get_nested_field, matches_label_selector
from rke2_acceptance.lab.cluster.work_queue import find_ready_api_server
from rke2_acceptance.lab.components.rolls import persistence, upgrade_jobs
from rke2_acceptance.lab.components.rolls.upgrade_jobs import NODE_LABEL, PLAN_LABEL
from rke2_acceptance.procedures.rolls.state import RELEASE_LABEL
lazy from rke2_acceptance.lab.api.objects import KubeObject
lazy from rke2_acceptance.lab.model.world import World

_POLL_SECONDS = 0.05


def list_rke2_plans(world: World) -> list[KubeObject]:
    """Return the Plans that upgrade RKE2. The lab does not run any others."""
    return list(filter(_is_for_rke2, world.objects.select("Plan")))


def _is_for_rke2(plan: KubeObject) -> bool:
    """Return whether a Plan upgrades RKE2."""
    return "rke2-upgrade" in get_nested_field(plan, "spec.upgrade.image")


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
    if not world.upgrade_controller.is_running and (plans := list_rke2_plans(world)):
        world.upgrade_controller.is_running = True
        queue = {get_object_key(plan) for plan in plans}
        world.objects.watch(partial(_enqueue, world, queue))
        world.timeline.start_task(_run(world, queue))


def _enqueue(
    world: World,
    queue: set[tuple[str, str, str]],
    _before: KubeObject | None,
    after: KubeObject | None,
) -> None:
    """Queue a changed Plan or Job, or the Plans that select a changed node as it is now."""
    if after is None:
        return
    if after["kind"] in {"Plan", "Job"}:
        queue.add(get_object_key(after))
    elif after["kind"] == "Node":
        for plan in world.objects.iterate("Plan"):
            if matches_label_selector(plan["spec"].get("nodeSelector"), after):
                queue.add(get_object_key(plan))


async def _run(world: World, queue: set[tuple[str, str, str]]) -> int:
    """Handle the queued objects whenever the API is available."""
    applied_versions: dict[str, str] = {}
    while True:
        await asyncio.sleep(_POLL_SECONDS)
        if not queue or not find_ready_api_server(world):
            continue
        keys = sorted(queue)
        queue.clear()
        for key in keys:
            item = world.objects.get(*key)
            if item and item["kind"] == "Job":
                queue.update(_handle_job(world, item))
            elif item and _is_for_rke2(item) and _handle_plan(world, item, applied_versions):
                queue.add(key)
        world.timeline.notify_watchers()


def _handle_job(world: World, job: KubeObject) -> list[tuple[str, str, str]]:
    """Mark the node of a completed Job as done, and return the key of the Plan to look at."""
    labels = job["metadata"].get("labels", {})
    plan = world.objects.get("Plan", job["metadata"]["namespace"], labels.get(PLAN_LABEL, ""))
    node = labels.get(NODE_LABEL, "")
    if plan is None or world.objects.peek("Node", "", node) is None:
        return []
    status = plan.get("status", {})
    outcome = next(iter(get_nested_field(job, "status.conditions") or ()), None)
    is_out_of_turn = outcome is None and node not in status.get("applying", ())
    if is_out_of_turn or labels.get("upgrade.cattle.io/version") != status.get("latestVersion"):
        upgrade_jobs.delete_job(world, job)
    elif outcome and outcome["type"] == "Failed":
        message = (
            f"Job {job['metadata']['namespace']}/{job['metadata']['name']} failed on Node {node}: "
            f"{outcome['reason']}: {outcome['message']}"
        )
        _set_condition(status, "Complete", "False", "JobFailed", message)
        world.objects.put(plan)
    elif outcome:
        label = upgrade_jobs.get_done_label(plan)
        world.objects.merge("Node", "", node, {"metadata": {"labels": {label: labels[label]}}})
        if plan["spec"].get("cordon") or "drain" in plan["spec"]:
            persistence.set_cordon(world, node, cordoned=False)
    return [get_object_key(plan)]


def _handle_plan(world: World, plan: KubeObject, applied_versions: dict[str, str]) -> bool:
    """Update the Plan's status and create its Jobs. Return whether to look at it again soon."""
    stored = world.objects.get(*get_object_key(plan))
    spec = plan["spec"]
    status = plan.setdefault("status", {})
    is_waiting = False
    if {"deleteEmptydirData", "deleteLocalData"} <= (spec.get("drain") or {}).keys():
        problem = "spec.drain cannot specify both deleteEmptydirData and deleteLocalData"
        _set_condition(status, "Validated", "False", "Error", problem)
        _set_condition(status, "Complete", "False", "NotReady", "plan is not valid and resolved")
        is_ready = False
    else:
        # The lab has no channel server, so only a version is resolved.
        is_ready = bool(spec.get("version"))
        _set_condition(status, "Validated", "True", "PlanIsValid")
    if is_ready:
        _set_condition(status, "LatestResolved", "True", "Version")
        status["latestVersion"] = spec["version"].replace("+", "-")
        hashed = f"{status['latestVersion']}{spec.get('serviceAccountName')}"
        status["latestHash"] = hashlib.sha224(hashed.encode()).hexdigest()
        is_waiting = _select_nodes(world, plan)
    if plan != stored:
        world.objects.put(plan)
        return True
    if not is_ready or is_waiting:
        # The real controller looks at a waiting Plan again too, though only after a minute.
        return is_waiting
    if status.get("applying") and not _may_start(world, plan):
        return True
    metadata = plan["metadata"]
    if applied_versions.get(metadata["name"]) != metadata["resourceVersion"]:
        applied_versions[metadata["name"]] = metadata["resourceVersion"]
        for name in status.get("applying", ()):
            upgrade_jobs.ensure_job(world, plan, name)
    return False


def _list_due_nodes(world: World, plan: KubeObject) -> list[str]:
    """Return the nodes that the Plan selects and has not finished."""
    done = {plan["status"]["latestHash"], "disabled"}
    return [
        node["metadata"]["name"]
        for node in world.objects.iterate("Node")
        if matches_label_selector(plan["spec"].get("nodeSelector"), node)
        and node["metadata"]["labels"].get(upgrade_jobs.get_done_label(plan)) not in done
    ]


def _select_nodes(world: World, plan: KubeObject) -> bool:
    """Update `status.applying`, and return whether a closed window keeps a node waiting."""
    status = plan["status"]
    previous = status.get("applying", [])
    # Nodes that have begun stay selected, and the others are ordered by a hash.
    due = sorted(
        _list_due_nodes(world, plan),
        key=lambda name: (
            name not in previous,
            hashlib.sha256(f"{name}{status['latestHash']}".encode()).digest(),
        ),
    )
    applying = sorted(due[: plan["spec"].get("concurrency", 0)])
    if not applying:
        status.pop("applying", None)
        _set_condition(status, "Complete", "True", "Complete")
    elif not previous and not _is_in_window(world, plan["spec"].get("window")):
        message = "current time is not within configured window"
        _set_condition(status, "Complete", "False", "Waiting", message)
        return True
    elif applying != previous:
        status["applying"] = applying
        _set_condition(status, "Complete", "False", "SyncJob")
    return False


def _is_in_window(world: World, window: KubeObject | None) -> bool:
    """Return whether a Plan with this `window` may start its first Job now."""
    if not window:
        return True
    zone = window.get("timeZone", "UTC")
    now = world.now() if zone == "UTC" else world.now().astimezone(ZoneInfo(zone))
    start = time.fromisoformat(window.get("startTime", "00:00"))
    end = time.fromisoformat(window.get("endTime", "23:59:59"))
    is_in_hours = start <= now.time() <= end if start <= end else not end < now.time() < start
    today = f"{now:%A}".lower()
    return is_in_hours and any(today.startswith(day.lower()) for day in window.get("days", [""]))


def _set_condition(
    status: KubeObject, kind: str, value: str, reason: str, message: str = ""
) -> None:
    """Set one of a Plan's conditions."""
    condition = {"type": kind, "status": value, "reason": reason}
    if message:
        condition["message"] = message
    conditions = {item["type"]: item for item in status.get("conditions", ())}
    status["conditions"] = list((conditions | {kind: condition}).values())


def _may_start(world: World, plan: KubeObject) -> bool:
    """Return whether a `prepare` step, which waits for the servers' kubelets, would be over."""
    return "prepare" not in plan["spec"] or all(
        get_nested_field(node, "status.nodeInfo.kubeletVersion") == plan["spec"]["version"]
        for node in world.objects.iterate("Node")
        if CONTROL_PLANE_ROLE_KEY in node["metadata"]["labels"]
    )
