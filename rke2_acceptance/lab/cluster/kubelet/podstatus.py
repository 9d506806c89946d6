"""The status that a kubelet writes for its pods."""

from datetime import datetime

from rke2_acceptance.lab.api.kinds import stamp
from rke2_acceptance.lab.api.objects import Object
from rke2_acceptance.lab.cluster import conditions

WAITING = "ContainerCreating"
NOT_STARTED = 128


def of(pod: Object) -> list[Object]:
    """The statuses of its containers."""
    return pod.get("status", {}).get("containerStatuses") or []


def named(pod: Object, name: str) -> Object:
    """The status of one container; empty without one."""
    return next((each for each in of(pod) if each["name"] == name), {})


def accepted(pod: Object, host_address: str, now: datetime) -> None:
    """The kubelet has seen the pod; nothing runs yet."""
    status = pod["status"]
    status |= {"hostIP": host_address, "hostIPs": [{"ip": host_address}], "phase": "Pending"}
    status.setdefault("startTime", stamp(now))
    status.setdefault("qosClass", "BestEffort")
    status["containerStatuses"] = [
        {"image": spec["image"], "imageID": "", "name": spec["name"], "restartCount": 0}
        | {"lastState": {}, **_state("waiting", reason=WAITING)}
        for spec in pod["spec"]["containers"]
    ]
    conditions.state(pod, "Initialized", now, holds=True)
    if not conditions.of(pod, "PodScheduled"):
        conditions.state(pod, "PodScheduled", now, holds=True)
    _unready(pod, now)
    if pod["spec"].get("hostNetwork"):
        addressed(pod, host_address)


def addressed(pod: Object, address: str) -> None:
    """The pod has an address."""
    pod["status"] |= {"podIP": address, "podIPs": [{"ip": address}]}


def waiting(pod: Object, reason: str, message: str, now: datetime) -> None:
    """Its containers wait, for this reason."""
    for status in of(pod):
        status.update(_state("waiting", message=message, reason=reason))
    _unready(pod, now)


def running(pod: Object, now: datetime) -> None:
    """All its containers run."""
    for status in of(pod):
        status.update(_state("running", startedAt=stamp(now)))
    pod["status"]["phase"] = "Running"
    conditions.state(pod, "PodReadyToStartContainers", now, holds=True)
    _readiness(pod, now)


def crashing(pod: Object, now: datetime) -> None:
    """Its containers crash as often as they are started."""
    pod["status"]["phase"] = "Running"
    for status in of(pod):
        status["restartCount"] += 5
    text = f"back-off 5m0s restarting failed container in pod {pod['metadata']['name']}"
    waiting(pod, "CrashLoopBackOff", text, now)


def exited(pod: Object, name: str, rc: int, now: datetime) -> Object:
    """One container has ended; its status, which is `waiting` if it will be started again."""
    status, policy = named(pod, name), pod["spec"].get("restartPolicy", "Always")
    reason = {0: "Completed", NOT_STARTED: "StartError"}.get(rc, "Error")
    status.update(_state("terminated", **_end(status, rc, reason, now)))
    if policy == "Always" or (policy == "OnFailure" and rc):
        text = f"back-off 10s restarting failed container={name} pod={pod['metadata']['name']}"
        status["lastState"] = status["state"]
        status.update(_state("waiting", message=text, reason="CrashLoopBackOff"))
        _unready(pod, now)
    elif all("terminated" in each["state"] for each in of(pod)):
        _over(pod, now)
    return status


def rebooted(pod: Object, now: datetime) -> None:
    """Its containers are gone with the machine: for good, or until they are started again."""
    lost = pod["spec"].get("restartPolicy") == "Never"
    for status in of(pod):
        end = status["state"].get("terminated") or _end(status, 255, "Unknown", now)
        status["restartCount"] += 1
        status["lastState"] = {} if lost else {"terminated": end}
        if lost:
            status.update(_state("terminated", **end))
    if lost:
        _over(pod, now)
    elif "waiting" not in of(pod)[0]["state"]:
        waiting(pod, WAITING, "", now)


def again(pod: Object, name: str, now: datetime) -> None:
    """One container was started again."""
    status = named(pod, name)
    status.update(_state("running", startedAt=stamp(now)), restartCount=status["restartCount"] + 1)
    if all(each["ready"] for each in of(pod)):
        _readiness(pod, now)


def _state(kind: str, **details: object) -> Object:
    return {"ready": kind == "running", "started": kind == "running", "state": {kind: details}}


def _end(status: Object, rc: int, reason: str, now: datetime) -> Object:
    started = status["state"].get("running", {}).get("startedAt", stamp(now))
    return {"exitCode": rc, "finishedAt": stamp(now), "reason": reason, "startedAt": started}


def _over(pod: Object, now: datetime) -> None:
    failed = any(each["state"]["terminated"]["exitCode"] for each in of(pod))
    pod["status"]["phase"] = "Failed" if failed else "Succeeded"
    _readiness(pod, now, reason="PodFailed" if failed else "PodCompleted")


def _unready(pod: Object, now: datetime) -> None:
    names = " ".join(each["name"] for each in pod["spec"]["containers"])
    text = f"containers with unready status: [{names}]"
    _readiness(pod, now, reason="ContainersNotReady", message=text)


def _readiness(pod: Object, now: datetime, **why_not: str) -> None:
    for kind in ("Ready", "ContainersReady"):
        conditions.state(pod, kind, now, holds=not why_not, **why_not)
