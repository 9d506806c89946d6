"""Builds the parts of scenarios for the checks that read the Kubernetes API."""

from selftests.operations.health.harness import fault, merge

WORKER = "rke-platform02"


def put(kind, path, metadata=None, **fields):
    """Create or patch the object `namespace/name`."""
    namespace, _, name = path.rpartition("/")
    return merge(kind, {"metadata": metadata or {}, **fields}, namespace=namespace, name=name)


def condition(kind, status, since="now-1h", **fields):
    return {"conditions": [{"type": kind, "status": status, "lastTransitionTime": since, **fields}]}


def owned_by(kind, name):
    return {"ownerReferences": [{"kind": kind, "name": name, "uid": name, "controller": True}]}


def container(name="app", restarts=0, *, ready=True, **fields):
    running = {"state": {"running": {}}}
    return {"name": name, "ready": ready, "restartCount": restarts, **running | fields}


def pod(path="shop/web", *containers, not_ready_since="", metadata=None, spec=None, **status):
    """Create a running pod that is a week old."""
    ready = condition("Ready", str(not not_ready_since), not_ready_since or "now-7d")
    defaults = {"phase": "Running", "startTime": "now-7d", **ready}
    defaults["containerStatuses"] = list(containers) or [container()]
    spec = {"nodeName": WORKER, "containers": [{"name": "app", "image": "app:1"}]} | (spec or {})
    return put("Pod", path, metadata, spec=spec, status=defaults | status)


def waiting(reason):
    return container(ready=False, state={"waiting": {"reason": reason}})


def controller(kind, metadata=None, spec=None, **status):
    """Create the healthy controller `shop/web` with three pods, and change its status."""
    if kind == "DaemonSet":
        counts = "desiredNumberScheduled currentNumberScheduled updatedNumberScheduled"
        counts += " numberAvailable"
    else:
        counts = "readyReplicas availableReplicas updatedReplicas"
    status = dict.fromkeys(counts.split(), 3) | {"observedGeneration": 1} | status
    metadata = {"generation": 1, "creationTimestamp": "now-7d"} | (metadata or {})
    return put(kind, "shop/web", metadata, spec={"replicas": 3} | (spec or {}), status=status)


def api_answers(request, body, status=200):
    return fault("api-answers", request=request, status=status, body=body)
