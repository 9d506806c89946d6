"""The simulated system-upgrade-controller, which runs one Job on each node that a Plan selects."""

from __future__ import annotations

import asyncio
import hashlib
from typing import TYPE_CHECKING

from rke2_acceptance.lab.api.objects import CONTROL_PLANE_ROLE_KEY, build_object, get_object_key
from rke2_acceptance.lab.api.selectors import get_nested_field, matches_label_selector
from rke2_acceptance.lab.cluster.conditions import set_condition
from rke2_acceptance.lab.cluster.work_queue import find_ready_api_server
from rke2_acceptance.lab.components.nodes import taints
from rke2_acceptance.lab.components.pods.objects import build_owner_references
from rke2_acceptance.lab.components.rolls import operator, persistence
from rke2_acceptance.rolls.state import RELEASE_LABEL

if TYPE_CHECKING:
    from rke2_acceptance.lab.api.objects import KubeObject
    from rke2_acceptance.lab.model.world import World

_PLAN_LABEL = "upgrade.cattle.io/plan"
NODE_LABEL = "upgrade.cattle.io/node"

_POLL_SECONDS = 0.05


def _get_done_label(plan: KubeObject) -> str:
    """Return the label that holds the hash of the Plan that a node has finished."""
    return f"plan.upgrade.cattle.io/{plan['metadata']['name']}"


def _get_job_key(plan: KubeObject, node: str) -> tuple[str, str, str]:
    """Return the kind, namespace and name of the Plan's job for a node."""
    _, namespace, name = get_object_key(plan)
    return "Job", namespace, f"apply-{name}-on-{node}-with-{plan['status']['latestHash'][:10]}"


def _create_job(world: World, plan: KubeObject, node: str) -> KubeObject:
    """Create the job and its pod, which tolerates only the cordon and what the Plan lists."""
    _, namespace, name = _get_job_key(plan, node)
    labels = {
        _PLAN_LABEL: plan["metadata"]["name"],
        NODE_LABEL: node,
        "upgrade.cattle.io/version": plan["status"]["latestVersion"],
        "upgrade.cattle.io/controller": "system-upgrade-controller",
    }
    image = f"{get_nested_field(plan, 'spec.upgrade.image')}:{plan['status']['latestVersion']}"
    cordon = {"key": taints.UNSCHEDULABLE, "operator": "Exists", "effect": "NoSchedule"}
    pod_spec = {
        "containers": [{"name": "upgrade", "image": image}],
        "hostNetwork": True,
        "nodeSelector": {"kubernetes.io/hostname": node},
        "restartPolicy": "Never",
        "tolerations": [cordon, *(plan["spec"].get("tolerations") or ())],
    }
    job_uid, pod_uid = (world.seed.derive_uuid("upgrade", world.next_serial()) for _ in range(2))
    job = build_object("Job", namespace, name, world.now(), job_uid, labels=labels)
    job |= {"spec": {"template": {"spec": pod_spec}}, "status": {"active": 1}}
    pod = build_object(
        "Pod", namespace, f"{name}-{pod_uid[:5]}", world.now(), pod_uid, labels=labels
    )
    pod["metadata"]["ownerReferences"] = build_owner_references(
        "Job", name, job_uid, controller=True
    )
    world.cluster.pullable_images.add(image)
    world.objects.put(job)
    world.objects.put(pod | {"spec": dict(pod_spec), "status": {"phase": "Pending"}})
    return job


def _delete_job(world: World, job: KubeObject) -> None:
    """Delete a job with its pods."""
    _delete_pods(world, job)
    world.objects.delete(*get_object_key(job))


async def _run_job(world: World, plan: KubeObject, job: KubeObject, *, fails: bool) -> int:
    """Wait until the job's pod runs, and then do what its containers would."""
    spec, host = plan["spec"], world.hosts[job["metadata"]["labels"][NODE_LABEL]]
    await operator.wait_until(
        lambda: any(pod["status"]["phase"] == "Running" for pod in _list_pods(world, job))
    )
    persistence.begin_change(world, host.name)
    operator.reboot_bastion_if_asked(world)
    if cordons := bool(spec.get("cordon") or "drain" in spec):
        persistence.set_cordon(world, host.name, cordoned=True)
    if "drain" in spec:
        # The real drain leaves the job's own pod alone.
        _delete_pods(world, job)
        fails = fails or not await operator.drain_node(world, host)
    if not fails:
        # With an equal binary, the real script exits without restarting anything.
        if host.rke2.binary != spec["version"]:
            await operator.upgrade_node(world, host, spec["version"])
        await operator.wait_until(lambda: find_ready_api_server(world))
    _finish(world, job, fails=fails)
    if not fails:
        labels = {_get_done_label(plan): plan["status"]["latestHash"]}
        world.objects.merge("Node", "", host.name, {"metadata": {"labels": labels}})
        if cordons:
            await operator.uncordon_node(world, host)
    return 0


def _finish(world: World, job: KubeObject, *, fails: bool) -> None:
    """Give the job its final condition, and remove its pods."""
    _delete_pods(world, job)
    if current := world.objects.get_current(job):
        current["status"] = {"failed" if fails else "succeeded": 1}
        outcome, reason, message = (
            ("Failed", "BackoffLimitExceeded", "Job has reached the specified backoff limit")
            if fails
            else ("Complete", "CompletionsReached", "Reached expected number of succeeded pods")
        )
        set_condition(current, outcome, world.now(), value=True, reason=reason, message=message)
        world.objects.put(current)


def _list_pods(world: World, job: KubeObject) -> list[KubeObject]:
    """Return the pods of a job."""
    return world.objects.select("Pod", job["metadata"]["namespace"], job["metadata"]["labels"])


def _delete_pods(world: World, job: KubeObject) -> None:
    """Delete the pods of a job."""
    for pod in _list_pods(world, job):
        world.objects.delete(*get_object_key(pod))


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
        and node["metadata"]["labels"].get(_get_done_label(plan)) not in {digest, "disabled"}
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
    wanted = {_get_job_key(plan, name): name for name in applying}
    for job in world.objects.select("Job", labels={_PLAN_LABEL: plan["metadata"]["name"]}):
        if (key := get_object_key(job)) not in wanted and not job["status"].get("conditions"):
            # This is how a node whose label is removed too early is left cordoned.
            if task := world.upgrade_controller.tasks.pop(key, None):
                task.cancel()
            _delete_job(world, job)
    for key, name in wanted.items():
        if world.objects.peek(*key) is None and _may_start(world, plan):
            job = _create_job(world, plan, name)
            run = _run_job(world, plan, job, fails=name in world.upgrade_controller.failing_nodes)
            world.upgrade_controller.tasks[key] = world.timeline.start_task(run)


def _may_start(world: World, plan: KubeObject) -> bool:
    """Return whether a `prepare` step, which waits for the servers' kubelets, would be over."""
    return "prepare" not in plan["spec"] or all(
        get_nested_field(node, "status.nodeInfo.kubeletVersion") == plan["spec"]["version"]
        for node in world.objects.iterate("Node")
        if CONTROL_PLANE_ROLE_KEY in node["metadata"]["labels"]
    )
