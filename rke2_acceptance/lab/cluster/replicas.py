"""ReplicaSets, StatefulSets, DaemonSets and Deployments: as many pods as they want."""

from collections.abc import Iterator
from contextlib import suppress
from typing import Any

from rke2_acceptance.lab.api import writes
from rke2_acceptance.lab.api.admission import ADMITS
from rke2_acceptance.lab.api.kinds import new, reference
from rke2_acceptance.lab.api.objects import Object, copied, is_going, key_of, merged, owns
from rke2_acceptance.lab.api.selectors import dig
from rke2_acceptance.lab.api.statuses import StatusError
from rke2_acceptance.lab.cluster.census import is_over, is_ready
from rke2_acceptance.lab.cluster.scheduler import why_not
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.subjects.nodes import taints

_HASH = "pod-template-hash"
# What the DaemonSet controller lets its pods tolerate beside their own.
_PRESSURES = [f"node.kubernetes.io/{what}-pressure" for what in ("disk", "memory", "pid")]
_TOLERATED = (taints.NOT_READY, taints.UNREACHABLE, taints.UNSCHEDULABLE, *_PRESSURES)


def reconcile(world: World, kind: str, namespace: str, name: str) -> None:
    """Make up for what is missing, remove what is too much, count what is there."""
    owner = world.objects.get(kind, namespace, name)
    if owner is None or is_going(owner) or not _has_template(owner):
        return
    if kind == "Deployment":
        _deploy(world, owner)
    elif (kind, namespace, name) not in world.trouble.idle:
        _scale(world, owner)
    status = _status(world, owner)
    if any(owner.get("status", {}).get(key) != value for key, value in status.items()):
        world.objects.merge(kind, namespace, name, {"status": status})


def _has_template(owner: Object) -> bool:
    """Return whether it can make pods. One that a scenario only sketches stays as it is."""
    return "template" in owner.get("spec", {})


def short(world: World) -> Iterator[tuple[str, str, str]]:
    """The controllers that have too few pods now: a scenario has taken them away."""
    store = world.objects
    daemon_sets = filter(_has_template, store.each("DaemonSet"))
    yield from (key_of(owner) for owner in daemon_sets if _uncovered(world, owner))
    for owner in (*store.each("ReplicaSet"), *store.each("StatefulSet")):
        if len(_live(world, owner)) < owner["spec"].get("replicas", 1):
            yield key_of(owner)


def _live(world: World, owner: Object) -> list[Object]:
    return [pod for pod in world.cluster.census.pods(owner["metadata"]["uid"]) if not is_over(pod)]


def _pod_spec(owner: Object) -> Object:
    spec: Object = copied(owner["spec"]["template"]["spec"])
    if owner["kind"] == "DaemonSet":
        added = [{"key": key, "operator": "Exists"} for key in _TOLERATED]
        spec["tolerations"] = (spec.get("tolerations") or []) + added
    return spec


def _nodes_for(world: World, owner: Object) -> list[str]:
    spec, nodes = _pod_spec(owner), world.objects.each("Node")
    return [node["metadata"]["name"] for node in nodes if not why_not(spec, node)]


def _uncovered(world: World, owner: Object) -> list[str]:
    taken = {pod["spec"].get("nodeName") for pod in _live(world, owner)}
    return [node for node in _nodes_for(world, owner) if node not in taken]


def _scale(world: World, owner: Object) -> None:
    live, wanted = _live(world, owner), owner["spec"].get("replicas", 1)
    staying, spare = [pod for pod in live if not is_going(pod)], []
    if owner["kind"] == "DaemonSet":
        for node in _uncovered(world, owner):
            _make(world, owner, nodeName=node)
    elif owner["kind"] == "StatefulSet":
        names = [f"{owner['metadata']['name']}-{number}" for number in range(wanted)]
        for name in names:
            if all(pod["metadata"]["name"] != name for pod in live):
                _make(world, owner, name)
        spare = [pod for pod in staying if pod["metadata"]["name"] not in names]
    else:
        for _ in range(wanted - len(staying)):
            _make(world, owner)
        # What is not ready goes first, then what is youngest.
        staying.sort(key=lambda pod: (is_ready(pod), -int(pod["metadata"]["resourceVersion"])))
        spare = staying[: max(0, len(staying) - wanted)]
    for pod in spare:
        writes.remove(world, world.objects, pod, {})


def _make(world: World, owner: Object, name: str = "", **spec: str) -> None:
    metadata: Object = {"labels": dict(dig(owner, "spec.template.metadata.labels") or {})}
    if not name:
        base, uid = f"{owner['metadata']['name']}-", owner["metadata"]["uid"]
        name = base + world.seed.suffix("replica", uid, world.next_serial(), digits=5)
        metadata["generateName"] = base
    world.serial += 1
    pod = _child(world, owner, "Pod", name, **metadata) | {"spec": _pod_spec(owner) | spec}
    with suppress(StatusError):
        for admit in ADMITS["Pod"]:
            admit(world, world.objects, pod)
        world.objects.put(pod)


def _child(world: World, owner: Object, kind: str, name: str, **more: Any) -> Object:
    more["ownerReferences"] = [reference(owner) | {"blockOwnerDeletion": True, "controller": True}]
    uid = world.seed.uuid(kind.lower(), name, str(world.serial))
    return new(kind, owner["metadata"]["namespace"], name, world.now(), uid, **more)


def _sets(world: World, owner: Object) -> list[Object]:
    sets = world.objects.each("ReplicaSet", owner["metadata"]["namespace"])
    return [each for each in sets if owns(owner, each)]


def _deploy(world: World, owner: Object) -> None:
    """Keep one ReplicaSet of the present template at the wanted number."""
    spec, sets = owner["spec"], _sets(world, owner)
    wanted, unhashed = spec.get("replicas", 1), {"metadata": {"labels": {_HASH: None}}}
    same = [each for each in sets if merged(each["spec"]["template"], unhashed) == spec["template"]]
    if not same:
        hashed = world.seed.suffix(owner["metadata"]["uid"], world.next_serial(), digits=9)
        template = merged(spec["template"], {"metadata": {"labels": {_HASH: hashed}}})
        selector = merged(spec["selector"], {"matchLabels": {_HASH: hashed}})
        name, labels = f"{owner['metadata']['name']}-{hashed}", dict(template["metadata"]["labels"])
        made = _child(world, owner, "ReplicaSet", name, generation=1, labels=labels)
        made["spec"] = {"replicas": wanted, "selector": selector, "template": template}
        world.objects.put(made | {"status": {"replicas": 0}})
    for each in sets:
        replicas = wanted if each in same[:1] else 0
        if each["spec"].get("replicas") != replicas:
            world.objects.merge(*key_of(each), {"spec": {"replicas": replicas}})


def _status(world: World, owner: Object) -> Object:
    deploys = owner["kind"] == "Deployment"
    owners = _sets(world, owner) if deploys else [owner]
    pods = [pod for each in owners for pod in _live(world, each) if not is_going(pod)]
    there, ready = len(pods), sum(map(is_ready, pods))
    status = {"observedGeneration": owner["metadata"].get("generation", 1)}
    if owner["kind"] != "DaemonSet":
        status["unavailableReplicas"] = (there - ready or None) if deploys else None
        return status | {"availableReplicas": ready, "readyReplicas": ready, "replicas": there}
    # The lab replaces no pod for its template: a rollout that a scenario began stays half done.
    told, nodes = owner.get("status", {}), len(_nodes_for(world, owner))
    old = told.get("currentNumberScheduled", 0) - told.get("updatedNumberScheduled", 0)
    return status | {
        "currentNumberScheduled": there,
        "desiredNumberScheduled": nodes,
        "numberAvailable": ready,
        "numberReady": ready,
        "numberUnavailable": nodes - ready or None,
        "updatedNumberScheduled": max(0, there - max(0, old)),
    }
