"""H14 and H17 to H22: pods, and what they need of Kubernetes."""

from __future__ import annotations

from datetime import timedelta
from typing import Any, Final
from urllib.parse import quote

from rke2_acceptance.asking import fields
from rke2_acceptance.asking.answers import Misread, excerpt
from rke2_acceptance.asking.findings import Finding
from rke2_acceptance.asking.host import clocks
from rke2_acceptance.asking.kube import objects
from rke2_acceptance.asking.kube.pod import pod_of
from rke2_acceptance.asking.requests import KubeGet
from rke2_acceptance.subjects.health.look import Found, Look, Remark, at, describe, named, quietly
from rke2_acceptance.subjects.pods.components import Components, csi_runs
from rke2_acceptance.subjects.pods.health import state_of

_STUCK: Final = timedelta(minutes=15)
_UNBOUND: Final = timedelta(minutes=5)
_LEASE: Final = 15
_RESTARTS: Final = 2


def oom_kills(look: Look) -> Found:
    """Containers that ended so within a day; outside kube-system a remark."""
    for pod in look.items("pods"):
        for row in at(pod, "status.containerStatuses", []):
            ended = at(row, "state.terminated") or at(row, "lastState.terminated", {})
            when = fields.time_if_any(ended.get("finishedAt")) or look.now
            if ended.get("reason") == "OOMKilled" and (look.now - when).days < 1:
                seen = f"{row['name']} ran out of memory"
                others = not named(pod).startswith("kube-system/")
                kind = Remark if others else Finding
                yield kind(seen, where=named(pod), look="look at its memory limit")


def pods(look: Look) -> Found:
    """None is stuck, none is restarted again and again."""
    found = [pod_of(each) for each in look.items("pods")]
    if not found:
        raise Misread("not one pod")
    look.grown("*", 0)
    for pod in found:
        then = describe("pod", str(pod))
        well = pod.healthy or (pod.finished and not pod.deleting)
        if not well and (pod.since is None or look.now - pod.since > _STUCK):
            yield Finding(f"for more than 15 minutes {state_of(pod)}", where=str(pod), look=then)
        most = max((count for _, count in pod.logging), default=0)
        if most and (grown := look.grown(pod.uid, most)):
            kind = Remark if grown <= _RESTARTS else Finding
            yield kind(f"restarts in 24 hours: {grown}", where=str(pod), look=then)


def leaders(look: Look) -> Found:
    """Their pods are Running also when they do nothing; their Leases are not renewed then."""
    leases = {each["metadata"]["name"]: each for each in look.items("leases")}
    asked = look.answer(look.request("leases")).at
    for name in ("kube-scheduler", "kube-controller-manager"):
        spec = at(leases.get(name, {}), "spec", {})
        then = f"kubectl -n kube-system logs -l component={name}"
        holder = spec.get("holderIdentity", "").partition("_")[0]
        if holder not in {node.name for node in look.cluster.control_planes}:
            yield Finding("no control plane holds its Lease", where=name, look=then)
            continue
        request, renewed = clocks.ask(look.cluster, holder), fields.is_time(spec["renewTime"], "it")
        skew = clocks.ahead(look.answer(request))
        if (asked - renewed).total_seconds() + skew.ahead - skew.within > _LEASE:
            said = f"its Lease was last renewed {renewed:%Y-%m-%d %H:%M:%S}Z"
            yield Finding(said, where=name, look=then)


def charts(look: Look) -> Found:
    """RKE2 installs its own by jobs, and tells nobody when one fails."""
    then = "`kubectl -n kube-system logs` of its job helm-install-…"
    for chart in look.items("charts"):
        if _holds(chart, "Failed"):
            yield Finding("its installation failed", where=named(chart), look=then)
    for job in look.items("jobs"):
        if "/helm-install-" in named(job) and not at(job, "status.succeeded"):
            young = not _holds(job, "Failed") and not _older(look, job, _STUCK)
            yield (Remark if young else Finding)("not complete", where=named(job), look=then)


def volumes(look: Look) -> Found:
    """Claims are bound, volumes attached, and the driver runs where there is one."""
    classes = look.items("classes")
    waiting = {named(e) for e in classes if e.get("volumeBindingMode") == "WaitForFirstConsumer"}
    for claim in look.items("claims"):
        phase = at(claim, "status.phase", "Pending")
        patient = at(claim, "spec.storageClassName") in waiting
        if phase == "Lost" or (
            phase == "Pending" and not patient and _older(look, claim, _UNBOUND)
        ):
            said = f"the claim is {phase}"
            yield Finding(said, where=named(claim), look=describe("pvc", named(claim)))
    for volume in look.items("volumes"):
        if at(volume, "status.phase") == "Failed":
            said = "the volume is Failed"
            yield Finding(said, where=named(volume), look=describe("pv", named(volume)))
    for each in look.items("attachments"):
        if error := at(each, "status.attachError") or at(each, "status.detachError"):
            said = excerpt(error.get("message", ""))
            yield Finding(said, where=named(each), look="the CSI driver's logs")
    driver = Components(look.cluster, look.asker).csi()
    if driver.pods or any(each.get("provisioner") == "rbd.csi.ceph.com" for each in classes):
        yield from look.as_a_gate("ceph-csi-rbd", lambda: csi_runs(driver, look.cluster))


def room_in_volumes(look: Look) -> Found:
    """Only the kubelets know it; those that have a claim mounted are asked."""
    nodes = {
        pod["spec"]["nodeName"]
        for pod in look.items("pods")
        if at(pod, "status.phase") == "Running"
        and any("persistentVolumeClaim" in each for each in at(pod, "spec.volumes", []))
    }
    paths = (f"/api/v1/nodes/{quote(each, safe='')}/proxy/stats/summary" for each in sorted(nodes))
    requests = [KubeGet(each, look.cluster.limits.kubectl) for each in paths]
    look.asker.ask(requests)
    for request in requests:
        yield from quietly(request.path, _filled(look, request))


def _filled(look: Look, request: KubeGet) -> Found:
    summary: Any = objects.got(look.answer(request), fields.parsed)
    for volume in (each for pod in summary["pods"] for each in pod.get("volume", ())):
        if "pvcRef" in volume and volume.get("usedBytes"):
            free = 100 * volume["availableBytes"] // volume["capacityBytes"]
            if free < 15:
                where = named({"metadata": volume["pvcRef"]})
                kind = Remark if free >= 3 else Finding
                yield kind(f"{free} % of the volume free", where=where, look="let the claim grow")


def webhooks(look: Look) -> Found:
    """One that must be asked and cannot be refuses every change that it is about."""
    served = {
        (
            each["metadata"]["namespace"],
            at(each, "metadata.labels", {}).get("kubernetes.io/service-name"),
        )
        for each in look.items("endpoints")
        if any(at(row, "conditions.ready", default=True) for row in at(each, "endpoints", []))
    }
    for each in (*look.items("validating"), *look.items("mutating")):
        for hook in at(each, "webhooks", []):
            service = at(hook, "clientConfig.service")
            needed = service and hook.get("failurePolicy") != "Ignore"
            if needed and (service["namespace"], service["name"]) not in served:
                seen = f"webhook {hook['name']} has no ready endpoint, and refuses what it is asked"
                then = f"the pods of service {named({'metadata': service})}"
                yield Finding(seen, where=named(each), look=then)


def apiservices(look: Look) -> Found:
    """While one is away, no namespace can be removed."""
    if not (items := look.items("apiservices")):
        raise Misread("not one APIService")
    for each in items:
        if not _holds(each, "Available"):
            then = describe("apiservice", named(each))
            yield Finding("not Available", where=named(each), look=then)


def _holds(item: Any, condition: str) -> bool:
    rows = at(item, "status.conditions", [])
    return any((row["type"], row["status"]) == (condition, "True") for row in rows)


def _older(look: Look, item: Any, age: timedelta) -> bool:
    made = fields.time_if_any(at(item, "metadata.creationTimestamp"))
    return made is None or look.now - made > age
