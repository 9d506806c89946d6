"""Writes the files that pytest needs to connect to the lab: inventory, known_hosts and key."""

from pathlib import Path
from typing import Any

import yaml

from rke2_acceptance.lab.components.argocd import gitops
from rke2_acceptance.lab.components.argocd.state import ARGOCD_VERSION
from rke2_acceptance.lab.components.ceph import network as ceph_lan
from rke2_acceptance.lab.components.ceph import storage, tofu_plan
from rke2_acceptance.lab.components.preconditions import checkouts, proxmox, workstation
from rke2_acceptance.lab.components.preconditions.bastion_state import TOOL_VERSIONS
from rke2_acceptance.lab.model import layout
from rke2_acceptance.lab.model.layout import Machine, MachineRole
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.ssh.keys import derive_ssh_key_pair

# Limits in seconds, scaled to the lab: commands respond immediately unless a fault delays them, a
# drill takes seconds, and its undo timer must not fire when the drill succeeds.
_RESPONSE_TIMEOUT_NAMES = ("connect", "command", "etcd", "kubectl", "ping")
_LIMIT_SECONDS = (
    (0.1, ("trial_poll",)),
    (0.3, ("sampler_baseline",)),
    (0.5, ("vip_holds",)),
    (1.0, ("vip_settle", "netpol_probe", "ceph_port", "persist_failure", "journal_quiet")),
    (1.0, ("ready_holds", "connectivity_end")),
    (1.2, ("outage_longest",)),
    (1.5, ("encryption_settles", "hubble_growth")),
    (1.6, ("outage_window",)),
    (1.8, ("outage_watch",)),
    (2.0, ("sampler_request", "worker_registered", "reboot_residue", "argocd_sync")),
    (3.0, ("dns_lookup", "trial_settles", "vip_failover", "server_stop", "cluster_reset", "drain")),
    (3.0, ("cilium_status", "replicas_back", "nodes_ready", "pvc_bound", "argocd_self_heal")),
    (4.0, ("api_request", "reboot")),
    (
        5.0,
        (
            *_RESPONSE_TIMEOUT_NAMES,
            "dns_pod_ready",
            "dns_utils_ready",
            "api_port_open",
            "snapshot_save",
        ),
    ),
    (5.0, ("peer_rejoin", "pod_ready", "hubble", "cilium_status_call")),
    (10.0, ("trial_removal", "snapshot_copy")),
    (15.0, ("connectivity_test",)),
    (20.0, ("undo_failover", "undo_outage", "undo_drain")),
    (60.0, ("trial_lives",)),
)
_INTERVAL_SECONDS = (
    (0.1, ("vip_poll", "authorization_countdown", "hubble_growth_poll")),
    (0.2, ("reconnect_backoff", "sampler_interval", "worker_registered_poll", "nodes_ready_poll")),
)
_SCENARIO_LIMIT_SECONDS = (
    (2.0, (*_RESPONSE_TIMEOUT_NAMES, "api_request", "cilium_status_call")),
    (0.6, ("vip_settle",)),
)


def write_inventory_files(
    world: World, folder: Path, port: int, *, has_scenario: bool, rtt: float
) -> Path:
    """Write the inventory, known_hosts and SSH keys, and return the inventory's path."""
    secret, public = derive_ssh_key_pair(world.seed)
    write_private_file(folder / "id_ed25519", secret.decode())
    write_private_file(folder / "id_ed25519.pub", f"{public} operator@lab\n")
    write_private_file(folder / "known_hosts", _format_known_hosts(world, port))
    rows = (*_LIMIT_SECONDS, *(_SCENARIO_LIMIT_SECONDS if has_scenario else ()))
    # Allow for the round-trip time, so that latency alone does not cause a timeout.
    limits = {name: round(seconds + 20 * rtt, 6) for seconds, names in rows for name in names}
    limits |= {name: seconds for seconds, names in _INTERVAL_SECONDS for name in names}
    document = _build_inventory(world, port) | {"limits": limits | world.limits}
    text = yaml.safe_dump(document, sort_keys=False, default_flow_style=None, width=100)
    return write_private_file(folder / "inventory.yaml", text)


def _build_inventory(world: World, port: int) -> dict[str, Any]:
    """Build the inventory document that describes the simulated cluster."""
    bastion, gateway = world.layout.bastion, world.layout.gateway
    accessible_hypervisors = [
        hypervisor
        for hypervisor in world.layout.hypervisors
        if hypervisor.name not in world.proxmox.nodes_without_access
    ]
    return {
        "name": "lab",
        "rehearsal": True,
        "stop_method": "killall",
        "versions": {
            "rke2": layout.RKE2_VERSION,
            "etcd": layout.ETCD_VERSION,
            "cilium": layout.CILIUM_VERSION,
            "ceph-csi-rbd": layout.CEPH_CSI_VERSION,
            "kubernetes": layout.RKE2_VERSION.partition("+")[0],
            **TOOL_VERSIONS,
            "argocd": ARGOCD_VERSION,
        },
        "bastion": {
            "name": bastion.name,
            "address": "127.0.0.1",
            "port": port,
            "user": layout.SSH_USER,
            "lan_address": bastion.address,
            "key": "id_ed25519",
            "known_hosts": "known_hosts",
            **_build_vm_fields(bastion),
        },
        "nodes": [_build_node_entry(machine) for machine in world.layout.nodes],
        "gateway": {"name": gateway.name, "address": gateway.address, **_build_vm_fields(gateway)},
        "network": {
            "vip": f"{layout.VIP}/{layout.VIP_PREFIX_LENGTH}",
            "node_lan": layout.NODE_LAN_CIDR,
            "pods": layout.POD_CIDR,
            "services": layout.SERVICE_CIDR,
            "ceph": str(ceph_lan.CEPH_NETWORK),
            "tls_san": list(layout.TLS_SAN),
            "api_port": 6443,
            "supervisor_port": 9345,
        },
        "keepalived": {
            "vrid": 51,
            "interface": "eth0",
            "advert_int": 1,
            "script": "/etc/keepalived/check_rke2_api.sh",
            "script_interval": 2,
            "fall": 3,
            "rise": 2,
        },
        "worker_label": "wetopi.io/role=platform",
        "control_plane_taint": "node-role.kubernetes.io/control-plane=true:NoSchedule",
        "controller": {
            "infrastructure": workstation.INFRASTRUCTURE_DIR,
            "docs": workstation.DOCS_DIR,
            "ansible_playbook": workstation.ANSIBLE_PLAYBOOK_PATH,
            "node_token": workstation.NODE_TOKEN_PATH,
            "hosts_json": workstation.HOSTS_JSON_PATH,
            "tmp": workstation.TMP_DIR,
        },
        "commits": {
            "infrastructure": checkouts.build_infrastructure_history().required_commit[:12],
            "docs": checkouts.build_docs_history().required_commit[:12],
        },
        "operations": {
            "infrastructure": "~/wetopi-infrastructure",
            "ansible_playbook": "~/wetopi-infrastructure/.venv/bin/ansible-playbook",
            "hosts_json": "~/wetopi-infrastructure/ansible/inventories/prod/hosts.json",
            "bin": "~/bin",
            "kubeconfig": "~/secrets/rke2-admin-kubeconfig",
            "snapshots": "~/rke2-snapshots",
        },
        "images": {
            "dns_check": "registry.k8s.io/e2e-test-images/jessie-dnsutils:1.7",
            "sched_check": "registry.k8s.io/e2e-test-images/busybox:1.36.1-1",
            "dns_utils": "busybox:1.36",
            "netpol_web": "nginx:1.27",
            "netpol_probe": "busybox:1.36",
            "ceph_writer": "nginx:alpine",
        },
        "names": {
            "proxmox_snapshot": proxmox.SNAPSHOT_NAME,
            "etcd_snapshot": "pre-addons-fase6",
            "ceph_secret": storage.CSI_SECRET[1],
            "rbd_host": bastion.name,
            **gitops.INVENTORY_VALUES,
        },
        "ceph": {
            "monitors": [ceph_lan.MONITOR_ADDRESS],
            "ports": [*ceph_lan.MONITOR_PORTS],
            "gateway_interface": ceph_lan.CEPH_INTERFACE,
            "pool": storage.CEPH_POOL,
            "storage_class": storage.STORAGE_CLASS,
        },
        "tofu": tofu_plan.INVENTORY_VALUES,
        **(
            {
                "proxmox": {
                    hypervisor.name: {"address": hypervisor.address}
                    for hypervisor in accessible_hypervisors
                }
            }
            if accessible_hypervisors
            else {}
        ),
        "group_vars": checkouts.GROUP_VAR_NAMES,
        "health": {"accept": world.faults.waivers},
    }


def _build_node_entry(machine: Machine) -> dict[str, Any]:
    """Build the inventory entry for one control-plane or worker node."""
    role = "control-plane" if machine.role is MachineRole.CONTROL_PLANE else "worker"
    node: dict[str, Any] = {"name": machine.name, "address": machine.address, "role": role}
    if machine.priority is not None:
        node["vip_priority"] = machine.priority
    return node | _build_vm_fields(machine)


def _build_vm_fields(machine: Machine) -> dict[str, Any]:
    """Return the inventory fields for the machine's Proxmox node and VM ID."""
    return {"proxmox_node": machine.proxmox_node, "vm_id": machine.vm_id}


def _format_known_hosts(world: World, port: int) -> str:
    """Return the text of an SSH known_hosts file for the simulated hosts."""
    return "".join(
        (f"[127.0.0.1]:{port}," if host is world.bastion else "")
        + f"{host.machine.address} {derive_ssh_key_pair(world.seed, host.name)[1]}\n"
        for host in world.hosts.values()
        if host.key_known
    )


def write_private_file(path: Path, text: str) -> Path:
    """Write a file that only the current user can read, and return its path."""
    path.touch(mode=0o600)
    path.write_text(text, encoding="utf-8")
    return path
