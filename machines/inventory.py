"""The inventory of the running lab."""

from collections.abc import Mapping
from typing import Final

from machines import ceph_routing, render, tarballs, tofu, topology
lazy from machines.topology import Machine

LIMITS: Final = {
    "vip_holds": 2,
    "outage_watch": 20,
    "undo_outage": 240,
    "api_port_open": 120,
    "server_stop": 60,
    "cluster_reset": 120,
    "peer_rejoin": 120,
    "journal_quiet": 15,
    "worker_registered": 8,
    "worker_registered_poll": 2,
    "nodes_ready": 12,
    "nodes_ready_poll": 2,
    "drain": 20,
    "replicas_back": 30,
    "undo_drain": 240,
    "reboot": 45,
    "reboot_residue": 12,
    "ready_holds": 10,
    "roll_node": 120,
    "roll_recovery": 90,
    "roll_poll": 2,
    "roll_settle": 6,
}
"""Time limits in seconds that are shorter than on the real cluster, so that failures appear sooner.

A gate fails if it does not pass within its limit, so no gate becomes easier to pass. The exceptions
are `outage_watch`, `journal_quiet`, `vip_holds`, `ready_holds` and `roll_settle`, which set how
long the lab is observed.
"""

REAL_RKE2_LIMITS: Final = {
    name: LIMITS[name] for name in ("vip_holds", "outage_watch", "journal_quiet", "ready_holds")
}
"""A real RKE2 gets the suite's default time for everything, and is only observed for less."""

POD_LAB_LIMITS: Final = {"roll_node": 400, "roll_recovery": 120, "roll_poll": 3, "roll_settle": 6}
"""The time limits of a roll on real pods, where a server takes about a minute to restart."""

OPERATIONS: Final = {
    "infrastructure": f"~/{ceph_routing.CHECKOUT_NAME}",
    "kubeconfig": "~/secrets/rke2-admin-kubeconfig",
    "bin": "~/bin",
}
IMAGES: Final = {
    "dns_check": "registry.k8s.io/e2e-test-images/jessie-dnsutils:1.7",
    "sched_check": "registry.k8s.io/e2e-test-images/busybox:1.36.1-1",
    "dns_utils": "busybox:1.36",
}

_FIRST_VM_ID: Final = 8001
"""The first ID for the VMs that are not in the OpenTofu configuration, and so in no plan."""


def render_inventory(
    *,
    key: str,
    known_hosts: str,
    workstation_paths: Mapping[str, str],
    commits: Mapping[str, str],
    group_vars: Mapping[str, str],
    versions: Mapping[str, str],
) -> str:
    """Return the inventory as YAML, with paths that are relative to the file.

    Each machine gets an invented Proxmox node, although all of them run on this host.
    """
    vms = {
        machine.name: f"proxmox_node: hypervisor{number}, "
        f"vm_id: {tofu.VM_IDS.get(machine.name, _FIRST_VM_ID + number)}"
        for number, machine in enumerate(topology.MACHINES)
    }
    nodes = "".join(
        f"  - {{{_format_node(machine)}, {vms[machine.name]}}}\n"
        for machine in topology.MACHINES
        if machine.kind in {topology.MachineRole.CONTROL_PLANE, topology.MachineRole.WORKER}
    )
    gateway = topology.GATEWAY
    return f"""# Written by `python -m machines up`; gone with `python -m machines down`.
name: {topology.CLUSTER_NAME}
rehearsal: true
stop_method: killall
versions: {_format_flow_mapping(versions)}
bastion: {{{_format_bastion(key, known_hosts)}, {vms[topology.BASTION.name]}}}
nodes:
{nodes}gateway: {{name: {gateway.name}, address: {gateway.address}, {vms[gateway.name]}}}
network:
  vip: {topology.VIP}
  node_lan: {topology.NODE_LAN}
  pods: {topology.POD_NETWORK}
  services: {topology.SERVICE_NETWORK}
  ceph: {topology.CEPH_LAN}
  tls_san: [{", ".join(map(str, topology.TLS_SAN))}]
  api_port: {topology.API_PORT}
  supervisor_port: {topology.SUPERVISOR_PORT}
keepalived:
  vrid: {topology.VRID}
  interface: eth0
  advert_int: 1
  script: {render.CHECK_SCRIPT_PATH}
  script_interval: 2
  fall: 3
  rise: 2
worker_label: {topology.WORKER_LABEL}
control_plane_taint: {topology.CONTROL_PLANE_TAINT}
controller: {_format_flow_mapping(workstation_paths)}
group_vars: {_format_flow_mapping(group_vars)}
commits: {_format_flow_mapping({name: f'"{commit}"' for name, commit in commits.items()})}
operations: {_format_flow_mapping(OPERATIONS)}
images: {_format_flow_mapping(IMAGES)}
ceph:
  monitors: [{topology.MONITOR.address}]
  ports: [{", ".join(map(str, topology.CEPH_PORTS))}]
  gateway_interface: {topology.CEPH_INTERFACE}
  pool: kubernetes
  storage_class: ceph-rbd
tofu: {_format_flow_mapping({name: f"'{value}'" for name, value in tofu.INVENTORY_VALUES.items()})}
limits: {_format_flow_mapping(REAL_RKE2_LIMITS if tarballs.is_real_rke2() else LIMITS)}
"""


def render_pod_lab_inventory(*, key: str, known_hosts: str) -> str:
    """Return the inventory of the lab with real pods, which is not the runbook's site."""
    nodes = "".join(f"  - {{{_format_node(machine)}}}\n" for machine in topology.NODES)
    return f"""# Written by `python -m machines up --pods`; gone with `python -m machines down`.
name: {topology.CLUSTER_NAME}
rehearsal: true
parts: [keepalived]
stop_method: killall
bastion: {{{_format_bastion(key, known_hosts)}}}
nodes:
{nodes}network:
  vip: {topology.VIP}
  cni: canal
  pods: {topology.POD_NETWORK}
  services: {topology.SERVICE_NETWORK}
operations: {{snapshots: ~/rke2-snapshots}}
limits: {_format_flow_mapping(POD_LAB_LIMITS)}
"""


def _format_bastion(key: str, known_hosts: str) -> str:
    """Return the bastion's fields for the YAML inventory as `key: value` pairs on one line."""
    return (
        f"name: {topology.BASTION.name}, address: {topology.WAN_BASTION.ip}, port: 22, "
        f"user: {topology.SSH_USER}, lan_address: {topology.BASTION.address}, key: {key}, "
        f"known_hosts: {known_hosts}"
    )


def _format_node(machine: Machine) -> str:
    """Return a node's fields for the YAML inventory as `key: value` pairs on one line."""
    priority = f", vip_priority: {machine.vip_priority}" if machine.vip_priority else ""
    return f"name: {machine.name}, address: {machine.address}, role: {machine.kind}{priority}"


def _format_flow_mapping(values: Mapping[str, object]) -> str:
    """Return the mapping in YAML's one-line form, such as `{a: 1, b: 2}`."""
    return "{" + ", ".join(f"{name}: {value}" for name, value in values.items()) + "}"
