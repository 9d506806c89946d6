"""The Job that upgrades one node: it cordons or drains, replaces the binary, and uncordons."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.lab.api.builders import build_object
from rke2_acceptance.lab.api.objects import get_object_key
from rke2_acceptance.lab.api.selectors import get_nested_field
from rke2_acceptance.lab.cluster.conditions import set_condition
from rke2_acceptance.lab.cluster.work_queue import find_ready_api_server
from rke2_acceptance.lab.components.nodes import taints
from rke2_acceptance.lab.components.pods.objects import build_owner_references
from rke2_acceptance.lab.components.rolls import operator, persistence

if TYPE_CHECKING:
    from rke2_acceptance.lab.api.objects import KubeObject
    from rke2_acceptance.lab.model.world import World

PLAN_LABEL = "upgrade.cattle.io/plan"
NODE_LABEL = "upgrade.cattle.io/node"


def get_done_label(plan: KubeObject) -> str:
    """Return the label that holds the hash of the Plan that a node has finished."""
    return f"plan.upgrade.cattle.io/{plan['metadata']['name']}"


def get_job_key(plan: KubeObject, node: str) -> tuple[str, str, str]:
    """Return the kind, namespace and name of the Plan's job for a node."""
    _, namespace, name = get_object_key(plan)
    return "Job", namespace, f"apply-{name}-on-{node}-with-{plan['status']['latestHash'][:10]}"


def create_job(world: World, plan: KubeObject, node: str) -> KubeObject:
    """Create the job and its pod, which tolerates only the cordon and what the Plan lists."""
    _, namespace, name = get_job_key(plan, node)
    labels = {
        PLAN_LABEL: plan["metadata"]["name"],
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


def delete_job(world: World, job: KubeObject) -> None:
    """Delete a job with its pods."""
    _delete_pods(world, job)
    world.objects.delete(*get_object_key(job))


async def run_job(world: World, plan: KubeObject, job: KubeObject, *, fails: bool) -> int:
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
        labels = {get_done_label(plan): plan["status"]["latestHash"]}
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
