"""Builds the objects of a user's application for a scenario of the lab.

    apps:
      shop/web: {want: 3, pods: [agent-1, agent-2=CrashLoopBackOff, =Unschedulable]}
      db/orders: {owner: Cluster, pods: [agent-1, agent-2]}

A pod is the name of its node, and optionally why it is not Ready. The pods belong to a Deployment,
or with `owner` to an operator's resource of that kind. `generation` is that of the Deployment, and
`updated` is how many of its pods have the latest template.
"""

import uuid

_LONG_AGO = "now-20d"


def build_app(key, *, want=0, pods=(), owner=None, generation=1, updated=None):
    """Yield the entries of a scenario's `objects` for the application `namespace/name`."""
    namespace, name = key.split("/")
    yield {
        "kind": "Namespace",
        "name": namespace,
        "merge": {"metadata": {"creationTimestamp": _LONG_AGO}, "status": {"phase": "Active"}},
    }
    parent = {
        "apiVersion": "example.com/v1" if owner else "apps/v1",
        "kind": owner or "ReplicaSet",
        "name": name if owner else f"{name}-6d4b",
        "uid": str(uuid.uuid5(uuid.NAMESPACE_URL, key)),
        "controller": True,
    }
    for number, text in enumerate(pods):
        pod = _build_pod(name, parent, *text.split("="))
        pod_name = f"{parent['name']}-{number}"
        yield {"kind": "Pod", "namespace": namespace, "name": pod_name, "merge": pod}
    if owner:
        return
    ready = sum("=" not in text for text in pods)
    progressing = {
        "type": "Progressing",
        "status": "True",
        "lastTransitionTime": _LONG_AGO,
        "lastUpdateTime": "now-3m" if ready < want else "now-2d",
    }
    deployment = {
        "metadata": {"creationTimestamp": _LONG_AGO, "generation": generation},
        "spec": {"replicas": want, "selector": {"matchLabels": {"app": name}}},
        "status": {
            "observedGeneration": generation,
            "replicas": len(pods),
            "updatedReplicas": len(pods) if updated is None else updated,
            "readyReplicas": ready,
            "availableReplicas": ready,
            "unavailableReplicas": len(pods) - ready,
            "conditions": [progressing],
        },
    }
    yield {"kind": "Deployment", "namespace": namespace, "name": name, "merge": deployment}


def _build_pod(app, parent, node, problem=""):
    since = "now-3m" if problem else "now-2d"
    spec = {
        "restartPolicy": "Always",
        "containers": [{"name": "app", "image": "registry.example/app:1"}],
    }
    if node:
        spec["nodeName"] = node
        status = _build_status(problem, since)
    else:
        spec["nodeSelector"] = {"room": "none"}
        condition = {"type": "PodScheduled", "status": "False", "reason": problem}
        status = {"phase": "Pending", "conditions": [condition | {"lastTransitionTime": since}]}
    metadata = {"creationTimestamp": since, "labels": {"app": app}, "ownerReferences": [parent]}
    return {"metadata": metadata, "spec": spec, "status": status}


def _build_status(problem, since):
    is_crashing = problem == "CrashLoopBackOff"
    container = {
        "name": "app",
        "image": "registry.example/app:1",
        "imageID": "",
        "ready": not problem,
        "restartCount": 5 if is_crashing else 0,
        "state": {"waiting": {"reason": problem}} if problem else {"running": {"startedAt": since}},
    }
    return {
        "phase": "Running" if is_crashing or not problem else "Pending",
        "startTime": since,
        "conditions": [{"type": "Ready", "status": str(not problem), "lastTransitionTime": since}],
        "containerStatuses": [container],
    }
