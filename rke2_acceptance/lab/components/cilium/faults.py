"""Faults of Cilium's installation: agents, tunnel, configuration, release."""

from datetime import timedelta
from ipaddress import IPv4Network

from rke2_acceptance.lab.api.builders import build_metadata
from rke2_acceptance.lab.api.objects import KubeObject, ObjectStore
from rke2_acceptance.lab.components.cilium.cilium import (
    CILIUM_CONFIGMAP,
    HUBBLE_PORT,
    SYSTEM_NAMESPACE,
    find_agent_pod,
    iterate_cilium_pods,
)
from rke2_acceptance.lab.components.cilium.custom_resources import is_on_pod_network
from rke2_acceptance.lab.faults.registry import FaultError, fault, require_host
from rke2_acceptance.lab.model.world import World

_AGENT_PROBLEM_STATES = ("Warning", "Failure")
_AGENT_SUBSYSTEMS = ("cilium", "controller", "hubble", "kubernetes", "kvstore")


def _get_namespace_and_name(item: KubeObject) -> tuple[str, str]:
    return item["metadata"].get("namespace", ""), item["metadata"]["name"]


def _delete_workloads(store: ObjectStore, *prefixes: str) -> None:
    for kind in ("DaemonSet", "Deployment", "ReplicaSet", "Pod", "Service"):
        for item in store.select(kind, SYSTEM_NAMESPACE):
            if item["metadata"]["name"].startswith(prefixes):
                store.delete(kind, *_get_namespace_and_name(item))


def _mark_pod_not_ready(store: ObjectStore, pod: KubeObject, **container_status: object) -> None:
    why = {"status": "False", "reason": "ContainersNotReady"}
    conditions = [{"type": kind, **why} for kind in ("Ready", "ContainersReady")]
    rows = [
        {**each, "ready": False, **container_status} for each in pod["status"]["containerStatuses"]
    ]
    status = {"conditions": conditions, "containerStatuses": rows}
    store.merge("Pod", *_get_namespace_and_name(pod), {"status": status})


@fault("cilium-not-installed", "phase E is provisioned, and cilium.yml was not run yet")
def inject_cilium_not_installed(world: World) -> None:
    """Before the first addon."""
    store, operations = world.objects, world.operations
    _delete_workloads(store, "cilium", "hubble")
    for item in (*store.iterate("CiliumNode"), *store.iterate("CiliumEndpoint")):
        store.delete(item["kind"], *_get_namespace_and_name(item))
    waiting = {"phase": "Pending", "podIP": None, "podIPs": None, "containerStatuses": None}
    for pod in filter(is_on_pod_network, store.select("Pod")):
        store.merge(
            "Pod", *_get_namespace_and_name(pod), {"spec": {"nodeName": None}, "status": waiting}
        )
    store.delete("ConfigMap", SYSTEM_NAMESPACE, CILIUM_CONFIGMAP)
    operations.releases = [each for each in operations.releases if each.name != "cilium"]


@fault("foreign-cni", "a DaemonSet of that name and image is another CNI's")
def inject_foreign_cni(
    world: World,
    name: str = "rke2-canal",
    image: str = "rancher/hardened-flannel:v0.27.4",
    namespace: str = SYSTEM_NAMESPACE,
) -> None:
    """It fights Cilium. No node has the label that it wants, so that no pod of it is ever made."""
    labels, nowhere = {"k8s-app": name}, {"lab.example/nowhere": "true"}
    uid, made = (
        world.seed.derive_uuid("daemonset", namespace, name),
        world.seed.created_at - timedelta(minutes=3),
    )
    pod = {"containers": [{"image": image, "name": "main"}], "nodeSelector": nowhere}
    template = {"metadata": {"labels": labels}, "spec": pod}
    item = {
        "metadata": build_metadata(
            name, uid, made, generation=1, labels=labels, namespace=namespace
        ),
        "spec": {"selector": {"matchLabels": labels}, "template": template},
        "status": {"desiredNumberScheduled": 0, "numberReady": 0, "observedGeneration": 1},
    }
    if world.etcd:
        world.objects.put({"apiVersion": "apps/v1", "kind": "DaemonSet", **item})


@fault("kube-proxy-missing", "the node has no kube-proxy, and its kubelet writes no mirror pod")
def inject_kube_proxy_missing(world: World, node: str = "rke-cp02") -> None:
    """The static pod's manifest was not written again (rke2#4864)."""
    host = require_host(world, node)
    host.processes.discard("kube-proxy")
    world.objects.delete("Pod", SYSTEM_NAMESPACE, f"kube-proxy-{host.name}")


@fault("agent-down", "the Cilium agent on the node runs and is not ready")
def inject_agent_down(world: World, node: str = "rke-cp02") -> None:
    """It crashes again and again; the API lists it as Running."""
    if pod := find_agent_pod(world.objects, require_host(world, node)):
        waiting = {"reason": "CrashLoopBackOff", "message": "back-off 5m0s restarting"}
        _mark_pod_not_ready(
            world.objects, pod, started=False, restartCount=9, state={"waiting": waiting}
        )


@fault("agent-not-serving", "the node's agent is Ready, and its taint agent-not-ready stays")
def inject_agent_not_serving(world: World, node: str = "rke-cp02") -> None:
    """Ready before it can serve (cilium#29405)."""
    if found := world.objects.get("Node", "", require_host(world, node).name):
        taint = {"effect": "NoSchedule", "key": "node.cilium.io/agent-not-ready"}
        taints = [*(found["spec"].get("taints") or []), taint]
        world.objects.merge("Node", "", node, {"spec": {"taints": taints}})


@fault("agent-ails", f"the node's agent says that a part ({', '.join(_AGENT_SUBSYSTEMS)}) is wrong")
def inject_agent_problem(
    world: World,
    node: str = "rke-cp02",
    state: str = "Failure",
    part: str = "hubble",
    text: str = "unable to reach the peer service",
) -> None:
    """`cilium status` counts it as an error, or as a warning."""
    if state not in _AGENT_PROBLEM_STATES or part not in _AGENT_SUBSYSTEMS:
        raise FaultError(
            f"`state` is one of {', '.join(_AGENT_PROBLEM_STATES)}, `part` of "
            f"{', '.join(_AGENT_SUBSYSTEMS)}"
        )
    world.cilium.agent_problems[require_host(world, node).name] = part, state, text


@fault("hubble-disabled", "Cilium was installed without Hubble")
def inject_hubble_disabled(world: World) -> None:
    """No relay; `cilium status` calls it disabled, rc 0."""
    _delete_workloads(world.objects, "hubble")
    if world.objects.peek("ConfigMap", SYSTEM_NAMESPACE, CILIUM_CONFIGMAP):
        world.objects.merge(
            "ConfigMap", SYSTEM_NAMESPACE, CILIUM_CONFIGMAP, {"data": {"enable-hubble": "false"}}
        )


@fault("cilium-scaled-to-zero", "the Deployment cilium-operator or hubble-relay has no pods")
def inject_cilium_scaled_to_zero(world: World, name: str = "cilium-operator") -> None:
    """`cilium status` reports no error for it."""
    store = world.objects
    if store.peek("Deployment", SYSTEM_NAMESPACE, name) is None:
        return
    status = dict.fromkeys(("readyReplicas", "availableReplicas", "updatedReplicas"))
    empty = {"spec": {"replicas": 0}, "status": status | {"replicas": 0}}
    for kind in ("Deployment", "ReplicaSet"):
        for item in store.select(kind, SYSTEM_NAMESPACE):
            if item["metadata"]["name"].startswith(name):
                store.merge(kind, *_get_namespace_and_name(item), empty)
    for pod in list(iterate_cilium_pods(store, name)):
        store.delete("Pod", *_get_namespace_and_name(pod))


@fault("hubble-relay-down", "no pod of hubble-relay is ready")
def inject_hubble_relay_down(world: World) -> None:
    """A port can be forwarded to the pod; nothing answers behind it."""
    for pod in list(iterate_cilium_pods(world.objects, "hubble-relay")):
        _mark_pod_not_ready(world.objects, pod)


@fault("hubble-port-dropped", "the node's firewall drops what comes for TCP 4244")
def inject_hubble_port_dropped(world: World, node: str = "rke-cp02") -> None:
    """A connection attempt times out."""
    world.cilium.dropped_ports.add((require_host(world, node).name, HUBBLE_PORT))


@fault("tunnel-blocked", "UDP 8472 neither leaves nor reaches the node")
def inject_tunnel_blocked(world: World, node: str = "rke-cp02") -> None:
    """Everything is Ready, and pods of two nodes do not reach each other."""
    world.cilium.hosts_without_tunnel.add(require_host(world, node).name)


@fault("health-checking-off", "the node's agent checks no health: cilium-health has no socket")
def inject_health_checking_off(world: World, node: str = "rke-cp02") -> None:
    """Nothing tells of the tunnel."""
    world.cilium.hosts_without_health_check.add(require_host(world, node).name)


@fault("endpoint-health-off", "the agents check each other, but have no health endpoints")
def inject_endpoint_health_off(world: World) -> None:
    """The nodes answer each other outside the tunnel."""
    world.cilium.endpoint_health_disabled = True


@fault("cilium-pool", "Cilium gives pods addresses of this network, not of the cluster's")
def inject_wrong_cilium_pool(world: World, network: str = "10.0.0.0/8") -> None:
    """Node.spec.podCIDR goes on saying 10.64 (cilium#33861)."""
    store, shares = world.objects, IPv4Network(network).subnets(new_prefix=24)
    for node, share in zip(store.select("CiliumNode"), shares, strict=False):
        store.merge(
            "CiliumNode",
            *_get_namespace_and_name(node),
            {"spec": {"ipam": {"podCIDRs": [str(share)]}}},
        )
        for number, pod in enumerate(store.select("Pod", node_name=node["metadata"]["name"]), 10):
            if not pod["spec"].get("hostNetwork") and pod["status"].get("podIP"):
                ip, place = str(share[number]), _get_namespace_and_name(pod)
                store.merge("Pod", *place, {"status": {"podIP": ip, "podIPs": [{"ip": ip}]}})
                if store.peek("CiliumEndpoint", *place):
                    networking = {"addressing": [{"ipv4": ip}]}
                    store.merge("CiliumEndpoint", *place, {"status": {"networking": networking}})


@fault("cilium-release", "Helm's release of Cilium has another status, chart or name")
def inject_wrong_cilium_release(
    world: World,
    status: str = "deployed",
    chart: str = "cilium-1.20.1",
    name: str = "cilium",
    namespace: str = SYSTEM_NAMESPACE,
) -> None:
    """An upgrade that was interrupted, a chart that nobody pinned."""
    for each in world.operations.releases:
        if each.name == "cilium":
            each.status, each.chart, each.name, each.namespace = status, chart, name, namespace
