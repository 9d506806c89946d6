"""Checks that the platform's restart never takes both replicas of CoreDNS down together."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from functools import partial
from typing import Any, Final

from machines import cluster, topology, workers
from machines.pods.restore import power_cut, workload
from machines.suite import UnexpectedResultError

_NAMESPACE_OPTION: Final = "--namespace=kube-system"
_DEPLOYMENT: Final = "deployment/rke2-coredns-rke2-coredns"
_CONSECUTIVE_NODES: Final = topology.WORKERS[:2]
_CLIENT: Final = topology.WORKERS[2]
# This is the probe of RKE2's chart. The lab's own chart leaves the delay out to save time.
_READINESS_PROBE: Final = {"initialDelaySeconds": 30, "failureThreshold": 1}


@contextmanager
def place_on_consecutive_nodes() -> Iterator[None]:
    """Run the replicas on the first two agents during the block, with RKE2's readiness probe."""
    names = [node.name for node in _CONSECUTIVE_NODES]
    expression = {"key": "kubernetes.io/hostname", "operator": "In", "values": names}
    terms = {"nodeSelectorTerms": [{"matchExpressions": [expression]}]}
    pod = {
        "affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms}},
        "containers": [{"name": "coredns", "readinessProbe": _READINESS_PROBE}],
    }
    # Both replicas are replaced at once, because an old one can occupy the node of a new one.
    spec = {"strategy": {"rollingUpdate": {"maxUnavailable": 2}}, "template": {"spec": pod}}
    cluster.kubectl(_NAMESPACE_OPTION, "patch", _DEPLOYMENT, "--patch", json.dumps({"spec": spec}))
    workers.wait_until_passing(_check_placed)
    yield
    cluster.kubectl(_NAMESPACE_OPTION, "rollout", "undo", _DEPLOYMENT)
    cluster.kubectl(_NAMESPACE_OPTION, "rollout", "status", _DEPLOYMENT, timeout=120.0)


@contextmanager
def require_one_replica_answers() -> Iterator[None]:
    """Require that at least one replica answers at its pod's address throughout the block."""
    addresses = [pod["status"]["podIP"] for pod in _list_replicas()]
    with workload.probe_continuously("DNS queries", partial(_check_one_answers, addresses)):
        yield


@contextmanager
def require_restart_in_turn() -> Iterator[None]:
    """Require that the block restarts both replicas, the second only once the first is Ready.

    CoreDNS answers at its pod's address long before it is Ready, but its Service does not use it.
    """
    since = datetime.now(UTC)
    yield
    first, second = sorted(_list_replicas(), key=_get_start_time)
    events = {
        "the actions began": since,
        "the first replica started": _get_start_time(first),
        "it became Ready": _get_ready_time(first),
        "the second replica ended": _get_previous_end_time(second),
    }
    if None in events.values() or list(events.values()) != sorted(filter(None, events.values())):
        timeline = "\n".join(f"{time} {event}" for event, time in events.items())
        raise UnexpectedResultError(f"these events were expected in this order:\n{timeline}")


def _list_replicas() -> list[dict[str, Any]]:
    """Return the pods of CoreDNS."""
    return power_cut.list_survivor_objects("pods", _NAMESPACE_OPTION, "--selector=k8s-app=kube-dns")


def _check_placed() -> list[str]:
    """Return a message unless only the patched replicas exist, and both are Ready."""
    replicas = _list_replicas()
    patched = [pod for pod in replicas if "nodeAffinity" in pod["spec"]["affinity"]]
    ready = [pod for pod in patched if _get_ready_time(pod)]
    if len(replicas) == len(ready) == len(_CONSECUTIVE_NODES):
        return []
    return [f"{len(ready)} of {len(replicas)} pods of CoreDNS are patched and Ready"]


def _check_one_answers(addresses: list[str]) -> list[str]:
    """Return a message unless one of these resolvers knows the address of the API's Service."""
    for address in addresses:
        answer = workload.resolve_name(_CLIENT, address, workers.DNS_NAME)
        if answer == str(topology.API_SERVICE_IP):
            return []
    return [f"neither {' nor '.join(addresses)} resolves {workers.DNS_NAME}"]


def _get_start_time(pod: dict[str, Any]) -> datetime:
    """Return when the pod's container started, or raise an error if it is not running."""
    state = pod["status"]["containerStatuses"][0]["state"]
    if "running" not in state:
        raise UnexpectedResultError(f"{pod['metadata']['name']} is not running: {state}")
    return datetime.fromisoformat(state["running"]["startedAt"])


def _get_previous_end_time(pod: dict[str, Any]) -> datetime | None:
    """Return when the pod's previous container ended, if it had one."""
    terminated = pod["status"]["containerStatuses"][0]["lastState"].get("terminated")
    return datetime.fromisoformat(terminated["finishedAt"]) if terminated else None


def _get_ready_time(pod: dict[str, Any]) -> datetime | None:
    """Return when the pod became Ready, or None if it is not Ready."""
    for condition in pod["status"].get("conditions", ()):
        if condition["type"] == "Ready" and condition["status"] == "True":
            return datetime.fromisoformat(condition["lastTransitionTime"])
    return None
