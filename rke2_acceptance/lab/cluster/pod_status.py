"""The status that a kubelet writes for its pods."""

from datetime import datetime

from rke2_acceptance.lab.api.objects import KubeObject, format_timestamp
from rke2_acceptance.lab.cluster import conditions

CONTAINER_CREATING = "ContainerCreating"
START_ERROR_EXIT_CODE = 128


def get_container_statuses(pod: KubeObject) -> list[KubeObject]:
    """Return the statuses of the pod's containers."""
    return pod.get("status", {}).get("containerStatuses") or []


def get_container_status(pod: KubeObject, name: str) -> KubeObject:
    """Return the status of the named container, or an empty mapping."""
    init_statuses = pod.get("status", {}).get("initContainerStatuses") or []
    statuses = (*init_statuses, *get_container_statuses(pod))
    return next((container for container in statuses if container["name"] == name), {})


def mark_pod_accepted(pod: KubeObject, host_addresses: tuple[str, ...], now: datetime) -> None:
    """Set the status of a pod that the kubelet has accepted but not started."""
    status = pod["status"]
    entries = [{"ip": address} for address in host_addresses]
    status |= {"hostIP": host_addresses[0], "hostIPs": entries, "phase": "Pending"}
    status.setdefault("startTime", format_timestamp(now))
    status.setdefault("qosClass", "BestEffort")
    status["containerStatuses"] = [
        {"image": spec["image"], "imageID": "", "name": spec["name"], "restartCount": 0}
        | {"lastState": {}, **_build_container_state("waiting", reason=CONTAINER_CREATING)}
        for spec in pod["spec"]["containers"]
    ]
    conditions.set_condition(pod, "Initialized", now, value=True)
    if not conditions.get_condition_status(pod, "PodScheduled"):
        conditions.set_condition(pod, "PodScheduled", now, value=True)
    _mark_pod_not_ready(pod, now)
    if pod["spec"].get("hostNetwork"):
        set_pod_address(pod, *host_addresses)


def set_pod_address(pod: KubeObject, *addresses: str) -> None:
    """Set the pod's IP addresses in its status, starting with the primary one."""
    pod["status"] |= {"podIP": addresses[0], "podIPs": [{"ip": ip} for ip in addresses]}


def mark_containers_waiting(pod: KubeObject, reason: str, message: str, now: datetime) -> None:
    """Mark all containers of the pod as waiting, and the pod as not Ready."""
    for status in get_container_statuses(pod):
        status.update(_build_container_state("waiting", message=message, reason=reason))
    _mark_pod_not_ready(pod, now)


def mark_pod_running(pod: KubeObject, now: datetime) -> None:
    """Mark all containers of the pod as running, and the pod as Ready."""
    for status in get_container_statuses(pod):
        status.update(_build_container_state("running", startedAt=format_timestamp(now)))
    pod["status"]["phase"] = "Running"
    conditions.set_condition(pod, "PodReadyToStartContainers", now, value=True)
    _set_ready_conditions(pod, now)


def mark_pod_crash_looping(pod: KubeObject, now: datetime) -> None:
    """Put all containers of the pod into CrashLoopBackOff."""
    pod["status"]["phase"] = "Running"
    for status in get_container_statuses(pod):
        status["restartCount"] += 5
    text = f"back-off 5m0s restarting failed container in pod {pod['metadata']['name']}"
    mark_containers_waiting(pod, "CrashLoopBackOff", text, now)


def mark_container_exited(pod: KubeObject, name: str, rc: int, now: datetime) -> KubeObject:
    """Record that a container exited, and return its status.

    The state is `waiting` if the restart policy will start the container again.
    """
    status, policy = get_container_status(pod, name), pod["spec"].get("restartPolicy", "Always")
    reason = {0: "Completed", START_ERROR_EXIT_CODE: "StartError"}.get(rc, "Error")
    status.update(
        _build_container_state("terminated", **_build_terminated_state(status, rc, reason, now))
    )
    if policy == "Always" or (policy == "OnFailure" and rc):
        text = f"back-off 10s restarting failed container={name} pod={pod['metadata']['name']}"
        status["lastState"] = status["state"]
        status.update(_build_container_state("waiting", message=text, reason="CrashLoopBackOff"))
        _mark_pod_not_ready(pod, now)
    elif all("terminated" in container["state"] for container in get_container_statuses(pod)):
        _mark_pod_finished(pod, now)
    return status


def mark_pod_lost_in_reboot(pod: KubeObject, now: datetime) -> None:
    """Record that a reboot killed the pod's containers.

    They wait to be restarted, unless the restart policy is Never.
    """
    lost = pod["spec"].get("restartPolicy") == "Never"
    for status in get_container_statuses(pod):
        end = status["state"].get("terminated") or _build_terminated_state(
            status, 255, "Unknown", now
        )
        status["restartCount"] += 1
        status["lastState"] = {} if lost else {"terminated": end}
        if lost:
            status.update(_build_container_state("terminated", **end))
    if lost:
        _mark_pod_finished(pod, now)
    elif "waiting" not in get_container_statuses(pod)[0]["state"]:
        mark_containers_waiting(pod, CONTAINER_CREATING, "", now)


def count_restart_after_kill(pod: KubeObject, now: datetime) -> bool:
    """Add a restart to each running container, and return whether the pod has one."""
    running = [
        status for status in get_container_statuses(pod) if "running" in status.get("state", {})
    ]
    for status in running:
        status["restartCount"] += 1
        status["lastState"] = {"terminated": _build_terminated_state(status, 255, "Unknown", now)}
        status["state"] = {"running": {"startedAt": format_timestamp(now)}}
    return bool(running)


def mark_container_restarted(pod: KubeObject, name: str, now: datetime) -> None:
    """Mark a container as running again and increment its restart count."""
    status = get_container_status(pod, name)
    status.update(
        _build_container_state("running", startedAt=format_timestamp(now)),
        restartCount=status["restartCount"] + 1,
    )
    if all(container["ready"] for container in get_container_statuses(pod)):
        _set_ready_conditions(pod, now)


def _build_container_state(kind: str, **details: object) -> KubeObject:
    """Build the ready, started and state fields of a container status."""
    return {"ready": kind == "running", "started": kind == "running", "state": {kind: details}}


def _build_terminated_state(status: KubeObject, rc: int, reason: str, now: datetime) -> KubeObject:
    """Build the `terminated` state of a container that exited with the given code."""
    started = status["state"].get("running", {}).get("startedAt", format_timestamp(now))
    return {
        "exitCode": rc,
        "finishedAt": format_timestamp(now),
        "reason": reason,
        "startedAt": started,
    }


def _mark_pod_finished(pod: KubeObject, now: datetime) -> None:
    """Set the pod's phase to Failed if any container failed, and to Succeeded otherwise."""
    failed = any(
        container["state"]["terminated"]["exitCode"] for container in get_container_statuses(pod)
    )
    pod["status"]["phase"] = "Failed" if failed else "Succeeded"
    _set_ready_conditions(pod, now, reason="PodFailed" if failed else "PodCompleted")


def _mark_pod_not_ready(pod: KubeObject, now: datetime) -> None:
    """Set the pod's readiness conditions to False with the reason ContainersNotReady."""
    names = " ".join(container["name"] for container in pod["spec"]["containers"])
    text = f"containers with unready status: [{names}]"
    _set_ready_conditions(pod, now, reason="ContainersNotReady", message=text)


def _set_ready_conditions(pod: KubeObject, now: datetime, **not_ready_fields: str) -> None:
    """Set Ready and ContainersReady to True, or to False if a reason is given."""
    for kind in ("Ready", "ContainersReady"):
        conditions.set_condition(pod, kind, now, value=not not_ready_fields, **not_ready_fields)
