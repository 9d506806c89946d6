"""Faults of Cilium: its agents, tunnel, configuration and Helm release, and the pods' traffic."""

import math
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime, timedelta
from functools import partial
from ipaddress import IPv4Network

from rke2_acceptance.lab.api.objects import KubeObject, ObjectStore, build_metadata
from rke2_acceptance.lab.components.cilium.cilium import (
    CILIUM_CONFIGMAP,
    HUBBLE_PORT,
    SYSTEM_NAMESPACE,
    find_agent_pod,
    is_on_pod_network,
    iterate_cilium_pods,
)
from rke2_acceptance.lab.components.cilium.traffic import CONNECTIVITY_TESTS
from rke2_acceptance.lab.faults.registry import (
    FaultError,
    fault,
    register_simple_fault,
    require_host,
)
from rke2_acceptance.lab.model.world import World

_AGENT_PROBLEM_STATES = ("Warning", "Failure")
_AGENT_SUBSYSTEMS = ("cilium", "controller", "hubble", "kubernetes", "kvstore")


def _get_namespace_and_name(item: KubeObject) -> tuple[str, str]:
    """Return the namespace and name of a Kubernetes object."""
    return item["metadata"].get("namespace", ""), item["metadata"]["name"]


def _delete_workloads(store: ObjectStore, *prefixes: str) -> None:
    """Delete the workloads and Services in kube-system whose names have these prefixes."""
    for kind in ("DaemonSet", "Deployment", "ReplicaSet", "Pod", "Service"):
        for item in store.select(kind, SYSTEM_NAMESPACE):
            if item["metadata"]["name"].startswith(prefixes):
                store.delete(kind, *_get_namespace_and_name(item))


def _mark_pod_not_ready(store: ObjectStore, pod: KubeObject, **container_status: object) -> None:
    """Mark the pod and all its containers as not ready in the object store."""
    not_ready = {"status": "False", "reason": "ContainersNotReady"}
    conditions = [{"type": kind, **not_ready} for kind in ("Ready", "ContainersReady")]
    rows = [
        {**container, "ready": False, **container_status}
        for container in pod["status"]["containerStatuses"]
    ]
    status = {"conditions": conditions, "containerStatuses": rows}
    store.merge("Pod", *_get_namespace_and_name(pod), {"status": status})


@fault("cilium-not-installed", "phase E is provisioned, but cilium.yml has not been run yet")
def inject_cilium_not_installed(world: World) -> None:
    """Remove Cilium, which returns the cluster to its state before the first addon."""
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
    operations.releases = [release for release in operations.releases if release.name != "cilium"]


@fault("foreign-cni", "another CNI is installed as a DaemonSet with this name and image")
def inject_foreign_cni(
    world: World,
    name: str = "rke2-canal",
    image: str = "rancher/hardened-flannel:v0.27.4",
    namespace: str = SYSTEM_NAMESPACE,
) -> None:
    """Add the DaemonSet of a CNI that conflicts with Cilium.

    Its node selector matches no node, so no pod is ever created for it.
    """
    labels, node_selector = {"k8s-app": name}, {"lab.example/nowhere": "true"}
    uid, created_at = (
        world.seed.derive_uuid("daemonset", namespace, name),
        world.seed.created_at - timedelta(minutes=3),
    )
    pod = {"containers": [{"image": image, "name": "main"}], "nodeSelector": node_selector}
    template = {"metadata": {"labels": labels}, "spec": pod}
    item = {
        "metadata": build_metadata(
            name, uid, created_at, generation=1, labels=labels, namespace=namespace
        ),
        "spec": {"selector": {"matchLabels": labels}, "template": template},
        "status": {"desiredNumberScheduled": 0, "numberReady": 0, "observedGeneration": 1},
    }
    if world.etcd:
        world.objects.put({"apiVersion": "apps/v1", "kind": "DaemonSet", **item})


@fault("kube-proxy-missing", "the node has no kube-proxy, and its kubelet writes no mirror pod")
def inject_kube_proxy_missing(world: World, node: str = "rke-cp02") -> None:
    """Remove kube-proxy, as if its static pod manifest had not been rewritten (rke2#4864)."""
    host = require_host(world, node)
    host.processes.discard("kube-proxy")
    world.objects.delete("Pod", SYSTEM_NAMESPACE, f"kube-proxy-{host.name}")


@fault("agent-down", "the Cilium agent on the node is running but not ready")
def inject_agent_down(world: World, node: str = "rke-cp02") -> None:
    """Make the agent crash-loop while its pod's phase stays Running."""
    if pod := find_agent_pod(world.objects, require_host(world, node)):
        waiting = {"reason": "CrashLoopBackOff", "message": "back-off 5m0s restarting"}
        _mark_pod_not_ready(
            world.objects, pod, started=False, restartCount=9, state={"waiting": waiting}
        )


@fault("agent-not-serving", "the node's agent is Ready, but the agent-not-ready taint remains")
def inject_agent_not_serving(world: World, node: str = "rke-cp02") -> None:
    """Taint the node as if its agent had become Ready before it could serve (cilium#29405)."""
    if node_object := world.objects.get("Node", "", require_host(world, node).name):
        taint = {"effect": "NoSchedule", "key": "node.cilium.io/agent-not-ready"}
        taints = [*(node_object["spec"].get("taints") or []), taint]
        world.objects.merge("Node", "", node, {"spec": {"taints": taints}})


@fault(
    "agent-ails", f"the node's agent reports a problem in a part ({', '.join(_AGENT_SUBSYSTEMS)})"
)
def inject_agent_problem(
    world: World,
    node: str = "rke-cp02",
    state: str = "Failure",
    part: str = "hubble",
    text: str = "unable to reach the peer service",
) -> None:
    """Make the agent report a problem that `cilium status` counts as an error or warning."""
    if state not in _AGENT_PROBLEM_STATES or part not in _AGENT_SUBSYSTEMS:
        raise FaultError(
            f"`state` is one of {', '.join(_AGENT_PROBLEM_STATES)}, `part` of "
            f"{', '.join(_AGENT_SUBSYSTEMS)}"
        )
    world.cilium.agent_problems[require_host(world, node).name] = part, state, text


@fault("hubble-disabled", "Cilium was installed without Hubble")
def inject_hubble_disabled(world: World) -> None:
    """Remove Hubble. `cilium status` then reports it as disabled and exits 0."""
    _delete_workloads(world.objects, "hubble")
    if world.objects.peek("ConfigMap", SYSTEM_NAMESPACE, CILIUM_CONFIGMAP):
        world.objects.merge(
            "ConfigMap", SYSTEM_NAMESPACE, CILIUM_CONFIGMAP, {"data": {"enable-hubble": "false"}}
        )


@fault("cilium-scaled-to-zero", "the Deployment cilium-operator or hubble-relay has no pods")
def inject_cilium_scaled_to_zero(world: World, name: str = "cilium-operator") -> None:
    """Scale the Deployment to zero, for which `cilium status` reports no error."""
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
    """Make the relay unready. A port can still be forwarded to it, but nothing responds."""
    for pod in list(iterate_cilium_pods(world.objects, "hubble-relay")):
        _mark_pod_not_ready(world.objects, pod)


@fault("hubble-port-dropped", "the node's firewall drops packets to TCP port 4244")
def inject_hubble_port_dropped(world: World, node: str = "rke-cp02") -> None:
    """Make connections to the node's Hubble port time out."""
    world.cilium.dropped_ports.add((require_host(world, node).name, HUBBLE_PORT))


@fault("tunnel-blocked", "UDP 8472 neither leaves nor reaches the node")
def inject_tunnel_blocked(world: World, node: str = "rke-cp02") -> None:
    """Block pod traffic to and from the node while everything stays Ready."""
    world.cilium.hosts_without_tunnel.add(require_host(world, node).name)


@fault(
    "health-checking-off",
    "the node's agent has health checking disabled, so cilium-health has no socket",
)
def inject_health_checking_off(world: World, node: str = "rke-cp02") -> None:
    """Disable health checking on the node, so that nothing reports on its tunnel."""
    world.cilium.hosts_without_health_check.add(require_host(world, node).name)
    _remove_health_endpoint(world, node)


def _remove_health_endpoint(world: World, node: str) -> None:
    """Remove the address from the CiliumNode, as an agent without a health endpoint does."""
    if world.objects.peek("CiliumNode", "", node):
        world.objects.merge(
            "CiliumNode", "", node, {"spec": {"health": {"ipv4": None, "ipv6": None}}}
        )


@fault("endpoint-health-off", "the agents check each other, but have no health endpoints")
def inject_endpoint_health_off(world: World) -> None:
    """Remove the health endpoints, so that agents probe each other only outside the tunnel."""
    for node in world.hosts:
        _remove_health_endpoint(world, node)


@fault("cilium-old-setting", "the node's agent still runs with this value, until it is restarted")
def inject_old_setting(
    world: World, node: str = "rke-cp02", key: str = "enable-policy", value: str = "never"
) -> None:
    """Leave the agent as `helm upgrade` does, which changes only cilium-config."""
    if pod := find_agent_pod(world.objects, require_host(world, node)):
        world.cilium.old_settings.setdefault(pod["metadata"]["uid"], {})[key] = value


@fault("cilium-pool", "Cilium assigns pod addresses from this network instead of the cluster's")
def inject_wrong_cilium_pool(world: World, network: str = "10.0.0.0/8") -> None:
    """Move the pods to another network while Node.spec.podCIDR stays 10.64 (cilium#33861)."""
    store, subnets = world.objects, IPv4Network(network).subnets(new_prefix=24)
    for node, subnet in zip(store.select("CiliumNode"), subnets, strict=False):
        store.merge(
            "CiliumNode",
            *_get_namespace_and_name(node),
            {"spec": {"ipam": {"podCIDRs": [str(subnet)]}}},
        )
        for number, pod in enumerate(store.select("Pod", node_name=node["metadata"]["name"]), 10):
            if not pod["spec"].get("hostNetwork") and pod["status"].get("podIP"):
                ip, pod_key = str(subnet[number]), _get_namespace_and_name(pod)
                store.merge("Pod", *pod_key, {"status": {"podIP": ip, "podIPs": [{"ip": ip}]}})
                if store.peek("CiliumEndpoint", *pod_key):
                    networking = {"addressing": [{"ipv4": ip}]}
                    store.merge("CiliumEndpoint", *pod_key, {"status": {"networking": networking}})


@fault("cilium-release", "Cilium's Helm release has a different status, chart or name")
def inject_wrong_cilium_release(
    world: World,
    status: str = "deployed",
    chart: str = "cilium-1.20.1",
    name: str = "cilium",
    namespace: str = SYSTEM_NAMESPACE,
) -> None:
    """Change the Helm release, as an interrupted upgrade or an unpinned chart would."""
    for release in world.operations.releases:
        if release.name == "cilium":
            release.status, release.chart, release.name, release.namespace = (
                status,
                chart,
                name,
                namespace,
            )


def _validate_test_names(names: Iterable[str]) -> Iterator[str]:
    """Yield each name, raising FaultError if it is neither a known test nor `*`."""
    for name in names:
        if name not in CONNECTIVITY_TESTS and name != "*":
            raise FaultError(
                f"no connectivity test `{name}` in this lab ({', '.join(CONNECTIVITY_TESTS)})"
            )
        yield name


@fault("connectivity-fails", "these connectivity tests fail")
def inject_connectivity_fails(world: World, tests: list[str]) -> None:
    """Make these tests fail, so that the report lists them and the command exits 1."""
    world.connectivity.failing_tests |= set(_validate_test_names(tests))


@fault("connectivity-restart", "a Cilium agent restarts during the connectivity test")
def inject_connectivity_restart(world: World) -> None:
    """Restart an agent's container once the tests have started. All traffic still passes."""
    world.connectivity.restarts_agent = True


@fault("connectivity-skips", "these connectivity tests are skipped by condition")
def inject_connectivity_skips(world: World, tests: list[str]) -> None:
    """Skip these tests, as if a feature that they need were missing."""
    world.connectivity.skipped_tests |= set(_validate_test_names(tests))


@fault("connectivity-without", "these scenarios are left out of every connectivity test")
def inject_skipped_scenarios(world: World, scenarios: list[str]) -> None:
    """Skip these scenarios, so that the tests pass but cover less."""
    world.connectivity.skipped_scenarios |= set(scenarios)


@fault("connectivity-filtered", "a filter leaves out these connectivity tests, or all")
def inject_connectivity_filtered(world: World, tests: list[str] | None = None) -> None:
    """Filter out these tests, or all of them. A run without tests still exits 0."""
    world.connectivity.filtered_tests |= set(_validate_test_names(tests or ["*"]))


@fault("connectivity-hangs", "the connectivity test hangs when it reaches this test")
def inject_connectivity_hangs(world: World, test: str = "client-egress") -> None:
    """Make the run hang in this test until it is terminated."""
    (world.connectivity.hanging_test,) = _validate_test_names([test])


@fault("connectivity-killed", "the connectivity test is killed when it reaches this test")
def inject_connectivity_killed(world: World, test: str = "client-egress") -> None:
    """End the run in this test, as if it had been OOM-killed."""
    (world.connectivity.killed_in_test,) = _validate_test_names([test])


_register_connectivity_fault = partial(register_simple_fault, "connectivity")
_register_connectivity_fault(
    "connectivity-single-node",
    "the connectivity test detects a single-node cluster",
    is_single_node=True,
)
_register_connectivity_fault(
    "connectivity-silent",
    "the connectivity test ignores --verbose and does not print its actions",
    ignores_verbose=True,
)
_register_connectivity_fault(
    "connectivity-old",
    "the connectivity test prints its report in an old format",
    uses_old_report_format=True,
)
_register_connectivity_fault(
    "connectivity-retries",
    "an action of the connectivity test fails once and is retried",
    retries_one_action=True,
)


@fault("hubble-unavailable-node", "hubble-relay cannot connect to the agents of these nodes")
def inject_hubble_unavailable_node(world: World, nodes: list[str]) -> None:
    """Disconnect the relay from these nodes. `hubble status` still exits 0."""
    world.flows.unavailable_nodes |= {require_host(world, name).name for name in nodes}


@fault("port-forward-refused", "`cilium hubble port-forward` fails immediately")
def inject_port_forward_refused(
    world: World, reason: str = "error upgrading connection: pods is forbidden"
) -> None:
    """Make port forwarding fail with this reason, so that Hubble cannot be queried."""
    world.flows.port_forward_error = reason


@fault("flows-frozen", "the agents observe no new flows")
def inject_flows_frozen(world: World) -> None:
    """Freeze the flow counters while the relay stays connected to every node."""
    world.flows.frozen_since = datetime.now(UTC)


@fault("policies-late", "NetworkPolicies take effect this many seconds after they are created")
def inject_network_policy_delay(world: World, seconds: float = 1.0) -> None:
    """Delay policy enforcement, as when an agent is slow to regenerate its endpoints."""
    world.faults.policy_delay = float(seconds)


@fault("policies-ignored", "NetworkPolicies are not enforced")
def policies_ignored(world: World) -> None:
    """Turn policy enforcement off in Cilium's configuration."""
    world.faults.policy_delay = math.inf
    if world.objects.peek("ConfigMap", SYSTEM_NAMESPACE, CILIUM_CONFIGMAP):
        world.objects.merge(
            "ConfigMap", SYSTEM_NAMESPACE, CILIUM_CONFIGMAP, {"data": {"enable-policy": "never"}}
        )


register_simple_fault("flows", "flows-empty", "the agents count flows but retain none", empty=True)
