"""The status that a kubelet writes for its pods."""

from datetime import datetime

from rke2_acceptance.lab.api.builders import format_timestamp
from rke2_acceptance.lab.api.objects import KubeObject
from rke2_acceptance.lab.cluster import conditions

CONTAINER_CREATING = "ContainerCreating"
START_ERROR_EXIT_CODE = 128


def get_container_statuses(pod: KubeObject) -> list[KubeObject]:
    """The statuses of its containers."""
    return pod.get("status", {}).get("containerStatuses") or []


def get_container_status(pod: KubeObject, name: str) -> KubeObject:
    """The status of one container; empty without one."""
    return next((each for each in get_container_statuses(pod) if each["name"] == name), {})


def mark_pod_accepted(pod: KubeObject, host_address: str, now: datetime) -> None:
    """The kubelet has seen the pod; nothing runs yet."""
    status = pod["status"]
    status |= {"hostIP": host_address, "hostIPs": [{"ip": host_address}], "phase": "Pending"}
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
        set_pod_address(pod, host_address)


def set_pod_address(pod: KubeObject, address: str) -> None:
    """The pod has an address."""
    pod["status"] |= {"podIP": address, "podIPs": [{"ip": address}]}


def mark_containers_waiting(pod: KubeObject, reason: str, message: str, now: datetime) -> None:
    """Its containers wait, for this reason."""
    for status in get_container_statuses(pod):
        status.update(_build_container_state("waiting", message=message, reason=reason))
    _mark_pod_not_ready(pod, now)


def mark_pod_running(pod: KubeObject, now: datetime) -> None:
    """All its containers run."""
    for status in get_container_statuses(pod):
        status.update(_build_container_state("running", startedAt=format_timestamp(now)))
    pod["status"]["phase"] = "Running"
    conditions.set_condition(pod, "PodReadyToStartContainers", now, value=True)
    _set_ready_conditions(pod, now)


def mark_pod_crash_looping(pod: KubeObject, now: datetime) -> None:
    """Its containers crash as often as they are started."""
    pod["status"]["phase"] = "Running"
    for status in get_container_statuses(pod):
        status["restartCount"] += 5
    text = f"back-off 5m0s restarting failed container in pod {pod['metadata']['name']}"
    mark_containers_waiting(pod, "CrashLoopBackOff", text, now)


def mark_container_exited(pod: KubeObject, name: str, rc: int, now: datetime) -> KubeObject:
    """One container has ended; its status, which is `mark_containers_waiting` if it will be started again."""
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
    elif all("terminated" in each["state"] for each in get_container_statuses(pod)):
        _mark_pod_finished(pod, now)
    return status


def mark_pod_lost_in_reboot(pod: KubeObject, now: datetime) -> None:
    """Its containers are gone with the machine: for good, or until they are started again."""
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


def mark_container_restarted(pod: KubeObject, name: str, now: datetime) -> None:
    """One container was started again."""
    status = get_container_status(pod, name)
    status.update(
        _build_container_state("running", startedAt=format_timestamp(now)),
        restartCount=status["restartCount"] + 1,
    )
    if all(each["ready"] for each in get_container_statuses(pod)):
        _set_ready_conditions(pod, now)


def _build_container_state(kind: str, **details: object) -> KubeObject:
    return {"ready": kind == "running", "started": kind == "running", "state": {kind: details}}


def _build_terminated_state(status: KubeObject, rc: int, reason: str, now: datetime) -> KubeObject:
    started = status["state"].get("running", {}).get("startedAt", format_timestamp(now))
    return {
        "exitCode": rc,
        "finishedAt": format_timestamp(now),
        "reason": reason,
        "startedAt": started,
    }


def _mark_pod_finished(pod: KubeObject, now: datetime) -> None:
    failed = any(each["state"]["terminated"]["exitCode"] for each in get_container_statuses(pod))
    pod["status"]["phase"] = "Failed" if failed else "Succeeded"
    _set_ready_conditions(pod, now, reason="PodFailed" if failed else "PodCompleted")


def _mark_pod_not_ready(pod: KubeObject, now: datetime) -> None:
    names = " ".join(each["name"] for each in pod["spec"]["containers"])
    text = f"containers with unready status: [{names}]"
    _set_ready_conditions(pod, now, reason="ContainersNotReady", message=text)


def _set_ready_conditions(pod: KubeObject, now: datetime, **not_ready_fields: str) -> None:
    for kind in ("Ready", "ContainersReady"):
        conditions.set_condition(pod, kind, now, value=not not_ready_fields, **not_ready_fields)
