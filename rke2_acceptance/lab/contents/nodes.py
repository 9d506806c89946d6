"""Builds Node objects with the labels and annotations that RKE2 gives them."""

import json
from datetime import datetime

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.lab.api import objects
from rke2_acceptance.lab.api.objects import KubeObject
from rke2_acceptance.lab.components.rancher import system_agent
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.layout import Layout, Machine, MachineRole
from rke2_acceptance.lab.model.provision import get_rke2_settings
from rke2_acceptance.lab.model.world import World

_ETCD_VOTER_CONDITION = ("MemberNotLearner", "Node is a voting member of the etcd cluster")
_RESOURCES = {"cpu": "8", "memory": "32861248Ki", "pods": "110"}


def build_node(
    world: World,
    host: Host,
    created: datetime,
    *,
    ready: bool,
    tainted: bool,
    etcd_member_name: str | None,
    pod_cidrs: list[str],
) -> KubeObject:
    """Return the host's Node. If it is `tainted`, it has the layout's server taint, if any."""
    seed, layout = world.seed, world.layout
    taints = []
    if tainted and layout.server_taint:
        key, value, effect = layout.server_taint
        taints.append({"effect": effect, "key": key} | ({"value": value} if value else {}))
    if not ready:
        key = "node.kubernetes.io/not-ready"
        taints += [{"effect": effect, "key": key} for effect in ("NoSchedule", "NoExecute")]
    item = objects.build_object(
        "Node",
        "",
        host.name,
        created,
        seed.derive_uuid("node", host.name),
        annotations=_build_annotations(world, host.machine, etcd_member_name),
        labels=_build_labels(layout, host.machine),
    )
    spec = {"podCIDR": pod_cidrs[0], "podCIDRs": pod_cidrs, "providerID": f"rke2://{host.name}"}
    item["spec"] = spec | ({"taints": taints} if taints else {})
    item["status"] = {
        "addresses": [
            *({"address": address, "type": "InternalIP"} for address in host.machine.ip_addresses),
            {"address": host.name, "type": "Hostname"},
        ],
        "allocatable": dict(_RESOURCES),
        "capacity": dict(_RESOURCES),
        "conditions": _build_conditions(created, ready=ready, is_voter=bool(etcd_member_name)),
        "daemonEndpoints": {"kubeletEndpoint": {"Port": 10250}},
        "nodeInfo": {
            "architecture": "amd64",
            "bootID": host.boot_id,
            "containerRuntimeVersion": "containerd://2.1.5-k3s1",
            "kernelVersion": "6.8.0-60-generic",
            "kubeProxyVersion": host.rke2.process,
            "kubeletVersion": host.rke2.process,
            "machineID": host.machine_id,
            "operatingSystem": "linux",
            "osImage": "Ubuntu 24.04.3 LTS",
            "systemUUID": seed.derive_uuid("system", host.name),
        },
    }
    return item


def _build_conditions(since: datetime, *, ready: bool, is_voter: bool) -> list[KubeObject]:
    """Return the conditions of a node that is healthy apart from a CNI that may be missing."""
    states = {kind: ("False", *texts) for kind, texts in objects.NO_PRESSURE_CONDITIONS.items()}
    states["Ready"] = (
        ("True", *objects.READY_CONDITION)
        if ready
        else ("False", "KubeletNotReady", objects.CNI_NOT_INITIALIZED_MESSAGE)
    )
    if is_voter:
        states["EtcdIsVoter"] = ("True", *_ETCD_VOTER_CONDITION)
    timestamp = objects.format_timestamp(since)
    timestamps = {"lastHeartbeatTime": timestamp, "lastTransitionTime": timestamp}
    return [
        timestamps | {"message": message, "reason": reason, "status": status, "type": kind}
        for kind, (status, reason, message) in states.items()
    ]


def _build_labels(layout: Layout, machine: Machine) -> dict[str, str]:
    """Return the labels of the machine's Node, including those for its roles."""
    labels = {
        "beta.kubernetes.io/arch": "amd64",
        "beta.kubernetes.io/os": "linux",
        "kubernetes.io/arch": "amd64",
        "kubernetes.io/hostname": machine.name,
        "kubernetes.io/os": "linux",
        "node.kubernetes.io/instance-type": "rke2",
    }
    if machine.runs_api_server:
        labels[objects.CONTROL_PLANE_ROLE_KEY] = "true"
    if machine.runs_etcd:
        labels[objects.ETCD_ROLE_KEY] = "true"
    if machine.role is MachineRole.WORKER and (label := machine.label or layout.worker_label):
        labels.update([label])
    if layout.has(Part.RANCHER_PROVISIONED):
        labels |= system_agent.build_labels(machine)
    return labels


def _build_annotations(
    world: World, machine: Machine, etcd_member_name: str | None
) -> dict[str, str]:
    """Return the annotations of the machine's Node, with etcd's if it is an etcd member."""
    addresses = ",".join(machine.ip_addresses)
    annotations = {
        "alpha.kubernetes.io/provided-node-ip": addresses,
        "node.alpha.kubernetes.io/ttl": "0",
        "rke2.io/hostname": machine.name,
        "rke2.io/internal-ip": addresses,
        "rke2.io/node-args": _format_node_args(world.layout, machine),
        "rke2.io/node-env": "{}",
    }
    if etcd_member_name:
        annotations["etcd.rke2.cattle.io/node-address"] = machine.address
        annotations["etcd.rke2.cattle.io/node-name"] = etcd_member_name
    if machine.runs_api_server:
        digest = world.seed.derive_hex("encryption", digits=64)
        annotations["rke2.io/encryption-config-hash"] = f"start-{digest}"
    return annotations


def _format_node_args(layout: Layout, machine: Machine) -> str:
    """Return the machine's RKE2 settings as the JSON list of flags that RKE2 publishes."""
    role = "server" if machine.role is MachineRole.CONTROL_PLANE else "agent"
    arguments = [role, "--token", "********"]
    for key, setting in get_rke2_settings(layout, machine).items():
        for value in setting if isinstance(setting, list | tuple) else [setting]:
            arguments += [f"--{key}", json.dumps(value) if isinstance(value, bool) else str(value)]
    return json.dumps(arguments, separators=(",", ":"))
