"""The Jobs of the simulated system-upgrade-controller, and what their pods do to a node."""

import asyncio

from rke2_acceptance.lab.api.objects import (
    build_object,
    format_timestamp,
    get_object_key,
    is_terminating,
)
from rke2_acceptance.lab.api.selectors import get_nested_field
from rke2_acceptance.lab.cluster import pod_status
from rke2_acceptance.lab.cluster.conditions import set_condition
from rke2_acceptance.lab.cluster.work_queue import find_ready_api_server
from rke2_acceptance.lab.components.nodes import taints
from rke2_acceptance.lab.components.pods.objects import build_owner_references
from rke2_acceptance.lab.components.rolls import operator, persistence
lazy from rke2_acceptance.lab.api.objects import KubeObject
lazy from rke2_acceptance.lab.model.world import World

PLAN_LABEL = "upgrade.cattle.io/plan"
NODE_LABEL = "upgrade.cattle.io/node"
CONTROLLER_LABEL = "upgrade.cattle.io/controller"

# These are the controller's built-in defaults.
_BACKOFF_LIMIT = 2
_DEADLINE_SECONDS = 600
_KUBECTL_IMAGE = "rancher/kubectl:v1.30.3"

_POLL_SECONDS = 0.05
_DRAIN_OPTIONS = (
    f"--pod-selector='!{CONTROLLER_LABEL}' --ignore-daemonsets --delete-emptydir-data --force "
    "--timeout=2s"
)
_OUTCOMES = {
    "CompletionsReached": ("Complete", "Reached expected number of succeeded pods"),
    "BackoffLimitExceeded": ("Failed", "Job has reached the specified backoff limit"),
    "DeadlineExceeded": ("Failed", "Job was active longer than specified deadline"),
}


def get_done_label(plan: KubeObject) -> str:
    """Return the label that holds the hash of the Plan that a node has finished."""
    return f"plan.upgrade.cattle.io/{plan['metadata']['name']}"


def ensure_job(world: World, plan: KubeObject, node: str) -> None:
    """Create and run the Plan's Job for a node, unless it exists, even as a finished one."""
    _, namespace, plan_name = get_object_key(plan)
    spec = plan["spec"]
    status = plan["status"]
    name = f"apply-{plan_name}-on-{node}-with-{status['latestHash'][:10]}"
    if world.objects.peek("Job", namespace, name) is not None:
        return
    labels = {
        PLAN_LABEL: plan_name,
        NODE_LABEL: node,
        CONTROLLER_LABEL: "system-upgrade-controller",
        "upgrade.cattle.io/version": status["latestVersion"],
        get_done_label(plan): status["latestHash"],
    }
    image = f"{get_nested_field(plan, 'spec.upgrade.image')}:{status['latestVersion']}"
    cordon = {"key": taints.UNSCHEDULABLE, "operator": "Exists", "effect": "NoSchedule"}
    pod_spec: KubeObject = {
        "containers": [{"name": "upgrade", "image": image}],
        "hostNetwork": True,
        "nodeSelector": {"kubernetes.io/hostname": node},
        "restartPolicy": "Never",
        "tolerations": [cordon, *(spec.get("tolerations") or ())],
    }
    if "drain" in spec or spec.get("cordon"):
        first = "drain" if "drain" in spec else "cordon"
        pod_spec["initContainers"] = [{"name": first, "image": _KUBECTL_IMAGE}]
    uid = world.seed.derive_uuid("upgrade", world.next_serial())
    job = build_object("Job", namespace, name, world.now(), uid, labels=labels)
    job["spec"] = {"backoffLimit": _BACKOFF_LIMIT, "template": {"spec": pod_spec}}
    if deadline := spec.get("jobActiveDeadlineSecs", _DEADLINE_SECONDS):
        job["spec"]["activeDeadlineSeconds"] = deadline
    job["status"] = {"active": 1}
    world.cluster.pullable_images.add(image)
    world.objects.put(job)
    world.timeline.start_task(_run_job(world, plan, job))


def delete_job(world: World, job: KubeObject) -> None:
    """Delete a Job with its pods, which kills a running one."""
    for pod in _list_pods(world, job):
        world.objects.delete(*get_object_key(pod))
    world.objects.delete(*get_object_key(job))


def _list_pods(world: World, job: KubeObject) -> list[KubeObject]:
    """Return the pods that a Job owns."""
    uid = job["metadata"]["uid"]
    return [
        pod
        for pod in world.objects.select("Pod", job["metadata"]["namespace"])
        if any(owner["uid"] == uid for owner in pod["metadata"].get("ownerReferences") or ())
    ]


async def _run_job(world: World, plan: KubeObject, job: KubeObject) -> int:
    """Do what Kubernetes does for a Job: replace its pod until it succeeds or a limit is hit."""
    clock = asyncio.get_running_loop().time
    deadline = clock() + job["spec"].get("activeDeadlineSeconds", float("inf"))
    reason = ""
    while not reason:
        if world.objects.get_current(job) is None:
            return 0
        if find_ready_api_server(world):
            pods = _list_pods(world, job)
            phases = [pod["status"]["phase"] for pod in pods]
            if "Succeeded" in phases:
                reason = "CompletionsReached"
            elif phases.count("Failed") > job["spec"]["backoffLimit"]:
                reason = "BackoffLimitExceeded"
            elif clock() > deadline:
                reason = "DeadlineExceeded"
                for pod in pods:
                    if pod["status"]["phase"] != "Failed":
                        world.objects.delete(*get_object_key(pod))
            elif set(phases) <= {"Failed"}:
                _create_pod(world, plan, job)
        await asyncio.sleep(0 if reason else _POLL_SECONDS)
    if current := world.objects.get_current(job):
        outcome, message = _OUTCOMES[reason]
        current["status"] = {"succeeded" if outcome == "Complete" else "failed": 1}
        set_condition(current, outcome, world.now(), value=True, reason=reason, message=message)
        world.objects.put(current)
    return 0


def _create_pod(world: World, plan: KubeObject, job: KubeObject) -> None:
    """Create a pod of the Job. It keeps running if the Job is deleted without its pods."""
    _, namespace, name = get_object_key(job)
    uid = world.seed.derive_uuid("upgrade", world.next_serial())
    labels = dict(job["metadata"]["labels"])
    pod = build_object("Pod", namespace, f"{name}-{uid[:5]}", world.now(), uid, labels=labels)
    owners = build_owner_references("Job", name, job["metadata"]["uid"], controller=True)
    pod["metadata"]["ownerReferences"] = owners
    pod["spec"] = dict(job["spec"]["template"]["spec"])
    pod["status"] = {"phase": "Pending"}
    world.objects.put(pod)
    world.timeline.start_task(_run_pod(world, plan, pod))


def _get_phase(world: World, pod: KubeObject) -> str | None:
    """Return the phase of the pod, or None if it has been deleted."""
    current = world.objects.get_current(pod)
    return None if current is None or is_terminating(current) else current["status"]["phase"]


async def _run_pod(world: World, plan: KubeObject, pod: KubeObject) -> int:
    """Wait until the kubelet starts the pod, and then do what its containers would."""
    await operator.wait_until(lambda: _get_phase(world, pod) != "Pending")
    if _get_phase(world, pod) is None:
        return 0
    host = world.hosts[pod["metadata"]["labels"][NODE_LABEL]]
    faults = world.upgrade_controller
    persistence.begin_change(world, host.name)
    operator.reboot_bastion_if_asked(world)
    if "initContainers" in pod["spec"]:
        persistence.set_cordon(world, host.name, cordoned=True)
    if "drain" in plan["spec"] and not await _drain(world, pod):
        return 0
    if host.name in faults.hanging_nodes:
        _log(world, pod, "upgrade", "waiting for the lock on /host/usr/local/bin/rke2")
        await operator.wait_until(
            lambda: host.name not in faults.hanging_nodes or _get_phase(world, pod) is None
        )
    if _get_phase(world, pod) is None:
        return 0
    fails = host.name in faults.failing_nodes
    if fails:
        _log(world, pod, "upgrade", "cp: can't create '/host/usr/local/bin/rke2': Read-only")
    # With an equal binary, the real script exits without restarting anything.
    elif host.rke2.binary != plan["spec"]["version"]:
        await operator.upgrade_node(world, host, plan["spec"]["version"])
    await operator.wait_until(lambda: find_ready_api_server(world))
    if current := world.objects.get_current(pod):
        pod_status.mark_container_exited(current, "upgrade", int(fails), world.now())
        world.objects.put(current)
    return 0


async def _drain(world: World, pod: KubeObject) -> bool:
    """Run the init container that drains the node, and return False if the pod is deleted first."""
    node = pod["metadata"]["labels"][NODE_LABEL]
    started = {"startedAt": format_timestamp(world.now())}
    _set_drain_state(world, pod, {"running": started})
    while not await operator.run_kubectl(world, f"drain {node} {_DRAIN_OPTIONS}"):
        if _get_phase(world, pod) is None:
            return False
        problem = "Cannot evict pod as it would violate the pod's disruption budget."
        _log(world, pod, "drain", f"error when evicting pods (will retry after 5s): {problem}")
        await asyncio.sleep(_POLL_SECONDS)
    _set_drain_state(world, pod, {"terminated": started | {"exitCode": 0, "reason": "Completed"}})
    return True


def _set_drain_state(world: World, pod: KubeObject, state: KubeObject) -> None:
    """Report the state of the init container. The pod is Pending for as long as that runs."""
    if current := world.objects.get_current(pod):
        is_done = "terminated" in state
        status = {"name": "drain", "ready": is_done, "restartCount": 0, "state": state}
        current["status"]["initContainerStatuses"] = [status]
        if is_done:
            pod_status.mark_pod_running(current, world.now())
        else:
            pod_status.mark_containers_waiting(current, "PodInitializing", "", world.now())
            current["status"]["phase"] = "Pending"
        world.objects.put(current)


def _log(world: World, pod: KubeObject, container: str, line: str) -> None:
    """Append a line to the log of one of the pod's containers."""
    if current := world.objects.get_current(pod):
        world.containers.get_or_create(world, current, container).append_log_line(line, world.now())
