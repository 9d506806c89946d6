"""Faults of nodes and of RKE2 on them: objects, readiness, configuration, the API and reboots."""

import re
from dataclasses import fields, replace
from datetime import datetime, timedelta
from ipaddress import IPv4Address
from typing import Any

from rke2_acceptance.lab import build
from rke2_acceptance.lab.api import objects
from rke2_acceptance.lab.api.objects import KubeObject
from rke2_acceptance.lab.cluster import nodes
from rke2_acceptance.lab.cluster.cni import get_node_pod_cidrs, get_pod_addresses
from rke2_acceptance.lab.cluster.nodes import STATUS_UNKNOWN_FIELDS, mark_pods_not_ready
from rke2_acceptance.lab.components.cilium import cilium
from rke2_acceptance.lab.components.health import steady_state
from rke2_acceptance.lab.components.nodes import taints
from rke2_acceptance.lab.components.pods.objects import PodTemplate, build_pod
from rke2_acceptance.lab.components.rolls.replacement import count_daemon_set_pod
from rke2_acceptance.lab.contents.nodes import build_node
from rke2_acceptance.lab.faults.registry import FaultError, fault, require_host
from rke2_acceptance.lab.model import actions, provision
from rke2_acceptance.lab.model.filesystem import FileSystem
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.injected_faults import RebootOutcome
from rke2_acceptance.lab.model.layout import Machine, MachineRole
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.model.pki import Pki
from rke2_acceptance.lab.model.provision import RKE2_CONFIG_PATH
from rke2_acceptance.lab.model.world import AGENT_UNIT, KEEPALIVED_UNIT, SERVER_UNIT, World

_PLATFORM_LABELS = {"wetopi.io/role": "platform"}

_OTHER_NETWORK_START = IPv4Address("198.19.128.0")

_PLEG_UNHEALTHY = {"message": "PLEG is not healthy: pleg was last seen active 3m2s ago"}


@fault("node-unregistered", "the node is not registered in the API")
def inject_node_unregistered(world: World, node: str) -> None:
    """Delete the Node, as if its kubelet had never reached the API server."""
    world.objects.delete("Node", "", require_host(world, node).name)


@fault("node-stranger", "a node that is not in the inventory is registered")
def inject_unlisted_node(
    world: World, name: str = "rke-cp99", address: str = "203.0.113.251"
) -> None:
    """Register a copy of the first server, as if a machine had joined by mistake."""
    model = world.objects.get("Node", "", world.first_control_plane.name)
    if model is None:
        return
    model["metadata"] |= {"name": name, "uid": world.seed.derive_uuid("node", name)}
    model["metadata"]["labels"]["kubernetes.io/hostname"] = name
    world.objects.put(model)
    inject_reported_address(world, name, address)
    steady_state.populate_unlisted_node(world, name, world.first_control_plane.name, is_server=True)


@fault("node-reports-address", "the Node reports this text as its InternalIP, whatever it is")
def inject_reported_address(world: World, node: str, address: str = "127.0.0.1") -> None:
    """Replace the Node's internal addresses, as a misconfigured or hostile kubelet can."""
    if item := world.objects.get("Node", "", node):
        others = [entry for entry in item["status"]["addresses"] if entry["type"] != "InternalIP"]
        item["status"]["addresses"] = [{"address": address, "type": "InternalIP"}, *others]
        world.objects.put(item)
    else:
        require_host(world, node)


@fault("node-extra", "an agent that is not in the inventory and has no host is registered")
def inject_extra_agent(
    world: World, name: str = "extra-agent", address: str = "203.0.113.250"
) -> None:
    """Register a Ready agent with its own address and machine ID, at which no host responds."""
    if not world.etcd:
        return
    machine, seed = Machine(name, address, MachineRole.WORKER), world.seed
    machine_id, boot_id = seed.derive_hex("extra", name, digits=32), seed.derive_uuid("boot", name)
    node = build_node(
        world,
        Host(machine, FileSystem(), machine_id, boot_id),
        seed.created_at - timedelta(minutes=11),
        ready=True,
        tainted=False,
        etcd_member_name=None,
        pod_cidrs=get_node_pod_cidrs(world.layout, len(world.layout.nodes)),
    )
    world.objects.put(node)
    steady_state.populate_unlisted_node(world, name, world.layout.nodes[-1].name, is_server=False)


@fault("node-ready", "the node's Ready condition has this status")
def inject_node_ready_status(world: World, node: str, status: str = "Unknown") -> None:
    """Set the node's Ready status.

    Before phase E, the gates record it without checking it.
    """
    host = require_host(world, node)
    if world.objects.get("Node", "", host.name):
        condition = {"type": "Ready", "status": status, "reason": "NodeStatusUnknown"}
        if status == "Unknown":
            condition |= STATUS_UNKNOWN_FIELDS
            mark_pods_not_ready(world, world.objects, host.name)
        world.objects.merge("Node", "", host.name, {"status": {"conditions": [condition]}})


@fault("platform-pod-on-cp", "a pod labelled wetopi.io/role=platform runs on the server")
def inject_platform_pod_on_cp(world: World, node: str, namespace: str = "kube-system") -> None:
    """Run a platform pod on a server, where none is allowed."""
    _add_workload_pod(world, node, "web", namespace, labels={"app": "web", **_PLATFORM_LABELS})


@fault("platform-selector-on-cp", "a pod that selects platform nodes runs on the server")
def inject_platform_selector_on_cp(world: World, node: str, namespace: str = "kube-system") -> None:
    """Run a pod that selects platform nodes on a server, as if it had a worker's label."""
    _add_workload_pod(world, node, "picky", namespace, node_selector=_PLATFORM_LABELS)


@fault("foreign-pod-on-cp", "a Deployment's pod outside kube-system runs on the server")
def inject_foreign_pod_on_cp(world: World, node: str, namespace: str = "default") -> None:
    """Run an ordinary workload on a server, as if its taint were missing."""
    _add_workload_pod(world, node, "web", namespace)


@fault("daemonset-pod-on-cp", "a DaemonSet's pod outside kube-system runs on the server")
def inject_daemonset_pod_on_cp(world: World, node: str, namespace: str = "monitoring") -> None:
    """Run a DaemonSet's pod on a server, which is allowed because DaemonSets run everywhere."""
    _add_workload_pod(world, node, "exporter", namespace, owner_kind="DaemonSet")


def _add_workload_pod(
    world: World,
    node: str,
    name: str,
    namespace: str,
    owner_kind: str = "ReplicaSet",
    **changes: Any,
) -> None:
    """Add an application pod to the node, creating its namespace if necessary."""
    host = require_host(world, node)
    if world.objects.get("Node", "", host.name) is None:
        return
    created = world.seed.created_at - timedelta(minutes=5)
    if world.objects.get("Namespace", "", namespace) is None:
        world.objects.put(objects.build_namespace(world.seed, namespace, created))
    parent = f"{name}-7d876db474" if owner_kind == "ReplicaSet" else name
    template = PodTemplate(
        name=f"{parent}-mgh2p",
        namespace=namespace,
        node=host.name,
        labels={"app": name},
        owner=(owner_kind, parent),
        container=name,
        image=f"docker.io/library/{name}:1",
        address="10.64.0.77",
        host_address=host.machine.address,
    )
    add_pod_to_host(world, host, replace(template, **changes), created)


def add_pod_to_host(world: World, host: Host, template: PodTemplate, created: datetime) -> None:
    """Create a pod from the template on the host, with an endpoint if Cilium is installed."""
    store = world.objects
    node = store.peek("Node", "", host.name)
    if node is None or not world.phase.has_reached(Phase.E):
        store.put(build_pod(world.seed, template, created))
        return
    taken = {pod["status"].get("podIP") for pod in store.iterate("Pod")}
    candidates = (
        get_pod_addresses(node["spec"]["podCIDRs"], offset) for offset in range(250, 0, -1)
    )
    address, *others = next(addresses for addresses in candidates if addresses[0] not in taken)
    template = replace(template, address=address, other_addresses=tuple(others))
    store.put(item := build_pod(world.seed, template, created))
    if store.peek("CiliumNode", "", host.name):
        store.put(cilium.build_cilium_endpoint(world.seed, item, host.machine.address, created))


@fault(
    "node-reports-other-cluster",
    "the Node reports the address of `other-cluster-server`, which has a known host key but "
    "another CA, and another machine ID unless it was `cloned` from the node",
)
def inject_other_cluster_address(world: World, node: str, cloned: bool = False) -> None:
    """Add a server of another cluster that accepts the node's login, and report its address."""
    original, name = require_host(world, node), "other-cluster-server"
    machine = replace(
        original.machine,
        name=f"{name}-{len(world.hosts)}" if name in world.hosts else name,
        address=str(_OTHER_NETWORK_START + len(world.hosts)),
        role=MachineRole.CONTROL_PLANE,
        other_addresses=(),
        ssh_addresses=(),
        machine_id=original.machine_id if cloned else None,
    )
    host = world.hosts[machine.name] = build.build_host(world.seed, machine)
    host.units |= world.first_control_plane.units
    other_seed = replace(world.seed, value=world.seed.derive_bytes("other cluster"))
    provision.provision_control_plane(world, host, Pki(other_seed))
    inject_reported_address(world, node, machine.address)


@fault("node-not-ready", "the node's kubelet permanently reports that it is not ready")
def inject_node_not_ready(world: World, node: str) -> None:
    """Set the node's Ready condition to False and add the resulting taints."""
    name = require_host(world, node).name
    nodes.mark_node_not_ready(
        world, world.objects, name, reason="KubeletNotReady", **_PLEG_UNHEALTHY
    )


@fault(
    "node-flaps",
    "the node alternates between Ready for `up` seconds and NotReady for `down` seconds",
)
def inject_node_flaps(world: World, node: str, up: float = 0.3, down: float = 0.3) -> None:
    """Make the node flap, so that a single query may find it Ready."""
    world.faults.flapping_nodes[require_host(world, node).name] = (float(up), float(down))


@fault(
    "nodes-ready-after", "the workers, or these nodes, become Ready only after this many seconds"
)
def inject_slow_node_readiness(
    world: World, seconds: float, nodes: list[str] | None = None
) -> None:
    """Delay the readiness of nodes that are otherwise healthy."""
    names = nodes or [machine.name for machine in world.layout.workers]
    for name in names:
        world.faults.ready_delay_seconds[require_host(world, str(name)).name] = float(seconds)


@fault("lease-stale", "the node is Ready, but its Lease was last renewed this many seconds ago")
def inject_lease_stale(world: World, node: str, seconds: float = 1200.0) -> None:
    """Make the node's Lease stale without the controllers noticing (kubernetes#85895)."""
    host = require_host(world, node)
    world.faults.stale_leases[host.name] = world.now(host) - timedelta(seconds=float(seconds))


@fault("node-needs-server", "the node renews its Lease only while this server runs")
def inject_node_needs_server(world: World, node: str, server: str) -> None:
    """Make the node depend on one server, as if a firewall kept it from the others."""
    name = require_host(world, node).name
    world.faults.only_reachable_servers[name] = require_host(world, server).name


@fault("taint-stays", "a taint set by the controllers stays on the node even when it is Ready")
def inject_stuck_taint(
    world: World, node: str, key: str = taints.NOT_READY, effect: str = "NoSchedule"
) -> None:
    """Add a taint that is never removed, so that no pod is scheduled on the node."""
    name = require_host(world, node).name
    world.faults.stuck_taint_nodes.add(name)
    taints.add_taint(world.objects, name, key, effect)


@fault("node-reserved", "the node has a taint of its own, and only DaemonSets that tolerate it")
def inject_node_reserved(world: World, node: str, key: str = "example.com/reserved") -> None:
    """Taint the node as if it had joined with `node-taint`, as the agents of another pool do."""
    name = require_host(world, node).name
    taints.add_taint(world.objects, name, key, "NoSchedule")
    for pod in world.objects.select("Pod", node_name=name):
        owners = {owner["kind"] for owner in pod["metadata"].get("ownerReferences", ())}
        keys = {item.get("key") for item in pod["spec"].get("tolerations", ())}
        if "DaemonSet" in owners and keys.isdisjoint({key, None}):
            world.objects.delete(*objects.get_object_key(pod))
            count_daemon_set_pod(world, pod, -1)


@fault("label-lost", "the node has lost the worker label")
def inject_label_lost(world: World, node: str) -> None:
    """Remove the role label, as if the node had registered again without it."""
    _set_role_label(world, node, None)


@fault("label-differs", "the node's worker label has another value")
def inject_label_differs(world: World, node: str, value: str = "platforms") -> None:
    """Set the role label to a wrong value, by default a nearly correct one."""
    _set_role_label(world, node, value)


@fault("label-on-control-plane", "a server has the worker label, too")
def inject_label_on_control_plane(world: World, node: str = "rke-cp03") -> None:
    """Give a server the platform label, so that platform pods can select it."""
    if label := world.layout.worker_label:
        _set_role_label(world, node, label[1])


@fault("cp-taint-missing", "the server has no taint control-plane:NoSchedule")
def inject_cp_taint_missing(world: World, node: str = "rke-cp02") -> None:
    """Remove the server's taint, so that any pod without a selector can be scheduled there."""
    if taint := world.layout.server_taint:
        taints.remove_taints(world.objects, require_host(world, node).name, taint[0])


@fault("node-cordoned", "the node is unschedulable")
def inject_node_cordoned(world: World, node: str) -> None:
    """Cordon the node, as an operator might have done deliberately."""
    _patch_if_exists(world, "Node", node, {"spec": {"unschedulable": True}})
    taints.add_taint(world.objects, node, taints.UNSCHEDULABLE, "NoSchedule")


@fault(
    "drained-node-stays-cordoned", "`kubectl uncordon` reports success, but the node stays cordoned"
)
def inject_uncordon_ignored(world: World, node: str = "rke-platform01") -> None:
    """Make `kubectl uncordon` exit 0 without changing the node."""
    world.faults.uncordon_ignored_nodes.add(require_host(world, node).name)


@fault("ciliumnode-missing", "the node has no CiliumNode")
def inject_ciliumnode_missing(world: World, node: str) -> None:
    """Delete the CiliumNode, as if the node's agent had never registered."""
    world.objects.delete("CiliumNode", "", require_host(world, node).name)


@fault("ciliumnode-cidr", "the node's CiliumNode has this podCIDR")
def inject_ciliumnode_cidr(world: World, node: str, cidr: str = "10.0.3.0/24") -> None:
    """Set the node's pod CIDR, for example to a foreign network or to another node's."""
    _patch_if_exists(world, "CiliumNode", node, {"spec": {"ipam": {"podCIDRs": [cidr]}}})


@fault("reboot", f"rebooting the node has the outcome `how`: {', '.join(RebootOutcome)}")
def inject_reboot_failure(world: World, how: str, node: str = "rke-platform02") -> None:
    """Make the node's reboot fail in the given way, such as never coming back."""
    if how not in list(RebootOutcome):
        raise FaultError(f"`how` is one of {', '.join(RebootOutcome)}, not `{how}`")
    world.faults.reboot_outcomes[require_host(world, node).name] = RebootOutcome(how)
    if how == RebootOutcome.FLAPS:
        world.limits["ready_holds"] = nodes.FLAP_DETECTION_SECONDS


@fault("boot-takes", "the machine is unreachable for this many seconds after a reboot")
def inject_slow_boot(world: World, seconds: float, node: str = "rke-platform02") -> None:
    """Slow down the boot, for example so that the node's status becomes Unknown."""
    world.faults.boot_seconds[require_host(world, node).name] = float(seconds)


def _set_role_label(world: World, node: str, value: str | None) -> None:
    """Set the node's worker label, or remove it if the value is None."""
    if label := require_host(world, node).machine.label or world.layout.worker_label:
        _patch_if_exists(world, "Node", node, {"metadata": {"labels": {label[0]: value}}})


def _patch_if_exists(world: World, kind: str, node: str, patch: KubeObject) -> None:
    """Merge the patch into the object of this kind named after the node, if it exists."""
    if world.objects.peek(kind, "", require_host(world, node).name):
        world.objects.merge(kind, "", node, patch)


@fault("applied-control-planes", "only the first `count` servers have been applied")
def inject_partial_rollout(world: World, count: int) -> None:
    """Rebuild the simulated cluster as if phase C had stopped after `count` servers."""
    if not 0 <= count <= len(world.control_planes):
        raise FaultError(f"`count` is 0 to {len(world.control_planes)}, not {count}")
    fresh = build.build_world(world.seed, world.layout, world.phase, count)
    for field in fields(World):
        setattr(world, field.name, getattr(fresh, field.name))


@fault("api-refused", "nothing listens on port 6443 of the node")
def inject_api_refused(world: World, node: str) -> None:
    """Stop kube-apiserver on the node."""
    actions.stop_processes(require_host(world, node), "kube-apiserver")


@fault("api-not-ready", "the node's API server returns 500 with [-]etcd failed, also to kubectl")
def inject_api_not_ready(world: World, node: str) -> None:
    """Stop the node's etcd member, so that its API server cannot reach it."""
    actions.stop_processes(require_host(world, node), "etcd")


@fault("api-hangs", "port 6443 of the node accepts connections but never responds")
def inject_api_hangs(world: World, node: str) -> None:
    """Freeze the node's API server."""
    require_host(world, node).api_hangs = True


@fault("api-certificate-names", "the node's API certificate is valid for these names only")
def inject_api_certificate_names(world: World, node: str, names: list[str]) -> None:
    """Limit the names in the API certificate, as if a tls-san entry had been forgotten."""
    require_host(world, node).certificate_names = tuple(str(name) for name in names)


@fault("api-certificate-foreign", "the node's API certificate is signed by another CA")
def inject_api_certificate_foreign(world: World, node: str) -> None:
    """Serve a certificate from another CA, as if another cluster were at this address."""
    require_host(world, node).has_foreign_certificate = True


@fault("admin-certificate-expired", "the admin certificate in every rke2.yaml has expired")
def inject_admin_certificate_expired(world: World) -> None:
    """Expire the admin certificate, so that the API returns 401 as it does without one."""
    world.admin_expired = True


@fault("supervisor-down", "nothing listens on port 9345 of the node")
def inject_supervisor_down(world: World, node: str) -> None:
    """Stop the supervisor, so that the check script fails and the VIP moves."""
    actions.stop_processes(require_host(world, node), "supervisor")


@fault(
    "server-stopped", "rke2-server is stopped on the node, but etcd and the API server keep running"
)
def inject_server_stopped(world: World, node: str) -> None:
    """Stop the unit. Its containers survive because of KillMode=process (rke2#963)."""
    host = require_host(world, node)
    if SERVER_UNIT in host.units:
        actions.stop_unit(world, host, SERVER_UNIT)


@fault("server-disabled", "the unit rke2-server is disabled on the node, though it runs")
def inject_server_disabled(world: World, node: str) -> None:
    """Disable rke2-server, so that it will not start after a reboot."""
    host = require_host(world, node)
    if SERVER_UNIT in host.units:
        host.units[SERVER_UNIT] = replace(host.units[SERVER_UNIT], file_state="disabled")


@fault("keepalived-absent", "the keepalived unit does not exist on the node")
def inject_keepalived_absent(world: World, node: str) -> None:
    """Remove keepalived from the node, as if its role had not been applied."""
    host = require_host(world, node)
    host.units.pop(KEEPALIVED_UNIT, None)
    host.files.remove("/etc/keepalived")
    host.vrrp = None


@fault(
    "config-line", "a key in the node's config.yaml is replaced, added or, without `text`, removed"
)
def inject_config_line(world: World, node: str, key: str, text: str = "") -> None:
    """Remove `key` and any list below it from config.yaml, and append `text` instead."""
    if _is_rke2_enabled(host := require_host(world, node)):
        lines = host.files.read(RKE2_CONFIG_PATH).decode()
        remaining = re.sub(rf"(?m)^{re.escape(key)}:.*\n?(^[ -].*\n?)*", "", lines).splitlines()
        host.files.update_entry(
            RKE2_CONFIG_PATH, content=("\n".join(remaining + text.splitlines()) + "\n").encode()
        )


@fault("config-drop-in", "the node has a file in config.yaml.d with this text")
def inject_config_drop_in(world: World, node: str, text: str, name: str = "50-local.yaml") -> None:
    """Add a file to config.yaml.d, where it overrides config.yaml."""
    if _is_rke2_enabled(host := require_host(world, node)):
        host.files.add_file(f"{RKE2_CONFIG_PATH}.d/{name}", text.encode(), 0o600)


@fault("config-folder-mode", "the directory /etc/rancher/rke2 has this mode")
def inject_config_folder_mode(world: World, node: str, mode: str = "0755") -> None:
    """Set the mode of /etc/rancher/rke2. The default lets other users list it."""
    if _is_rke2_enabled(host := require_host(world, node)):
        host.files.update_entry("/etc/rancher/rke2", mode=int(mode, 8))


@fault(
    "config-missing", "the node's config.yaml is missing, although the unit is enabled and running"
)
def inject_config_missing(world: World, node: str) -> None:
    """Remove config.yaml, so that only the unit shows that the node was applied."""
    require_host(world, node).files.remove(RKE2_CONFIG_PATH)


def _is_rke2_enabled(host: Host) -> bool:
    """Return whether RKE2's unit is installed and enabled on the server or agent."""
    units = map(host.units.get, (SERVER_UNIT, AGENT_UNIT))
    return any(unit and unit.file_state == "enabled" for unit in units)
