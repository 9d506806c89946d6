"""Writes the files that pytest needs to connect to the lab: the inventory and the SSH files.

The inventory is built key by key, so that no key file, alias or path of a simulated inventory can
reach the suite. The lab resolves no address in it, and runs no `ProxyCommand`. The `ssh_config` has
an alias for each node, and sends every other name and address through the front door too.

Of the files that a simulated inventory names, the lab reads only `hosts_json`. It also differs from
that inventory in these ways:

- The cluster is named `lab-NAME-DIGEST`, and has its own log. Changing the nodes or parts gives a
  new cluster.
- The bastion is the front door. With jump hosts or without a bastion, the lab adds the host
  `lab-front-door`, and calls the jump hosts `lab-jump-1` and so on.
- An endpoint that is neither the VIP nor a node becomes the host `lab-load-balancer`, which uses
  the first server that is ready.
- The parts `rancher` and `rancher-provisioned` add Rancher's agents. A provisioned lab has no
  `config.yaml`, so it does not support the faults that edit that file, the restore, or replacing a
  node.
- With `runbook-site`, the checkouts, the paths, Ceph, Argo CD and Proxmox are the lab's own.
"""

from collections.abc import Mapping
from dataclasses import asdict
from pathlib import Path
from typing import Any

import yaml

from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
from rke2_acceptance.cluster.inventory.parts import LISTED_PARTS, Part
from rke2_acceptance.common.workstation.yaml_loader import load_yaml
from rke2_acceptance.lab.components.argocd import gitops
from rke2_acceptance.lab.components.argocd.state import ARGOCD_VERSION
from rke2_acceptance.lab.components.ceph import network as ceph_lan
from rke2_acceptance.lab.components.ceph import storage, tofu
from rke2_acceptance.lab.components.preconditions import checkouts, proxmox, workstation
from rke2_acceptance.lab.components.preconditions.bastion_state import TOOL_VERSIONS
from rke2_acceptance.lab.model.layout import (
    CEPH_CSI_VERSION,
    Layout,
    Machine,
)
from rke2_acceptance.lab.model.versions import get_bundled_etcd_version
from rke2_acceptance.lab.model.world import API_PORT, SUPERVISOR_PORT, World
from rke2_acceptance.lab.ssh.client_files import (
    KEY_FILE,
    KNOWN_HOSTS_FILE,
    SSH_CONFIG_FILE,
    derive_ssh_key_pair,
    format_known_hosts,
    format_ssh_config,
    get_ssh_target,
)

_Dumper = getattr(yaml, "CSafeDumper", yaml.SafeDumper)
_CLIENT_FILES = {"key": KEY_FILE, "known_hosts": KNOWN_HOSTS_FILE}
_TOKEN_FILE = "saved-token"
_OPTIONAL_PINS = ("etcd", "helm", "cilium-cli", "hubble-cli")
"""The components whose exact version the runbook does not state."""


def write_inventory_files(
    world: World, source: Cluster | None, folder: Path, port: int, limits: Mapping[str, float]
) -> Path:
    """Write the inventory and the SSH files, and return the inventory's path.

    `source` is the inventory that the lab simulates, or None for the default lab.
    """
    secret, public = derive_ssh_key_pair(world.seed)
    write_private_file(folder / KEY_FILE, secret.decode())
    write_private_file(folder / f"{KEY_FILE}.pub", f"{public} operator@lab\n")
    write_private_file(folder / _TOKEN_FILE, f"{world.seed.join_secret}\n")
    write_host_files(world, folder, port)
    # Only these two tables are copied as they are, because they name no host and no file.
    original = load_yaml(source.source.read_bytes()) if source else {}
    health = original.get("health") or {}
    health["accept"] = [*(health.get("accept") or ()), *world.faults.waivers]
    document = _build_inventory(world, source, port) | _build_part_tables(world)
    document |= {"health": health, "limits": {**(original.get("limits") or {}), **limits}}
    if source and source.gate_directories:
        document["gates"] = [str(path) for path in source.gate_directories]
    text = yaml.dump(document, Dumper=_Dumper, sort_keys=False, default_flow_style=None, width=100)
    return write_private_file(folder / "inventory.yaml", text)


def write_host_files(world: World, folder: Path, port: int) -> None:
    """Write known_hosts and the SSH configuration, which list the simulated hosts."""
    write_private_file(folder / KNOWN_HOSTS_FILE, format_known_hosts(world, port))
    write_private_file(folder / SSH_CONFIG_FILE, format_ssh_config(world, folder, port))


def _build_inventory(world: World, source: Cluster | None, port: int) -> dict[str, Any]:
    """Build the part of the inventory that describes the machines and how they are reached."""
    layout = world.layout
    bastion, gateway, label, taint = (
        layout.bastion,
        layout.gateway,
        layout.worker_label,
        layout.server_taint,
    )
    document = {
        "name": layout.name,
        "rehearsal": True,
        "stop_method": (source.stop_method and str(source.stop_method)) if source else "killall",
        "versions": _build_versions(layout, source),
        "bastion": bastion and _build_bastion_entry(layout, bastion, port),
        "nodes": [_build_node_entry(machine) for machine in layout.nodes],
        "gateway": gateway
        and {"name": gateway.name, "address": gateway.address, **_build_vm_fields(gateway)},
        "network": _build_network(layout, source),
        "keepalived": layout.keepalived and asdict(layout.keepalived),
        "worker_label": label and "=".join(label),
        "control_plane_taint": taint and "{}={}:{}".format(*taint),
        "operations": dict(layout.operations),
    }
    if source:
        jump = [_build_login(layout, machine, port) for machine in layout.jump_hosts]
        disabled = sorted(part.value for part in source.disabled)
        document |= {
            "parts": sorted(part.value for part in layout.parts & LISTED_PARTS),
            "admin_node": layout.entry_node,
            "outage_target": source.outage_target,
            "ssh": _drop_empty({**_CLIENT_FILES, "jump": jump}),
            "rke2": _drop_empty({"profile": layout.cis_profile and "cis", "disabled": disabled}),
            "nodes": [
                _build_node_entry(machine) | _build_node_details(layout, machine, node)
                for machine, node in zip(layout.nodes, source.nodes, strict=True)
            ],
        }
    return _drop_empty(document)


def _build_versions(layout: Layout, source: Cluster | None) -> dict[str, str]:
    """Return the versions that the lab runs, of the components for which the file states one."""
    versions = {
        "rke2": layout.rke2_version,
        "etcd": layout.etcd_version,
        "cilium": layout.cilium_version,
        "ceph-csi-rbd": CEPH_CSI_VERSION,
        "kubernetes": layout.rke2_version.partition("+")[0],
        **TOOL_VERSIONS,
        "argocd": ARGOCD_VERSION,
    }
    pinned = set(source.versions if source else ())
    if source is None or layout.has(Part.RUNBOOK_SITE):
        pinned.update(versions.keys() - _OPTIONAL_PINS)
        # A scenario that chooses etcd's version for the whole cluster also pins it.
        if layout.etcd_version != get_bundled_etcd_version(layout.rke2_version):
            pinned.add("etcd")
    return {name: version for name, version in versions.items() if name in pinned}


def _build_network(layout: Layout, source: Cluster | None) -> dict[str, Any]:
    """Build the inventory's `network` table."""
    vip = source.network.vip if source else layout.vip
    network: dict[str, Any] = {
        "vip": vip and f"{vip}/{layout.vip_prefix_length}",
        "node_lan": layout.node_lan,
        "pods": ",".join(filter(None, (layout.pod_cidr, layout.pod_cidr_v6))),
        "services": ",".join(filter(None, (layout.service_cidr, layout.service_cidr_v6))),
        "ceph": layout.has(Part.CEPH) and layout.gateway and str(ceph_lan.CEPH_NETWORK),
        "tls_san": list(map(str, source.network.tls_san if source else layout.tls_san)),
        "api_port": API_PORT,
        "supervisor_port": SUPERVISOR_PORT,
    }
    if source and not layout.has(Part.RUNBOOK_SITE):
        network["ceph"] = source.network.ceph and str(source.network.ceph)
    if source:
        endpoint = layout.endpoint and str(layout.endpoint)
        network |= {"endpoint": endpoint, "cni": layout.cni.value, "domain": layout.domain}
    return _drop_empty(network)


def _build_part_tables(world: World) -> dict[str, Any]:
    """Build the tables for the site, Ceph, Argo CD and Proxmox.

    A runbook site has the lab's own values. Any other cluster keeps those of its inventory.
    """
    layout = world.layout
    tables: dict[str, Any] = {"controller": {"node_token": _TOKEN_FILE}}
    names = dict(layout.names)
    if layout.has(Part.RUNBOOK_SITE):
        infrastructure = checkouts.build_infrastructure_history(layout)
        names["etcd_snapshot"] = "pre-addons-fase6"
        tables["controller"] = {
            "infrastructure": workstation.INFRASTRUCTURE_DIR,
            "docs": workstation.DOCS_DIR,
            "ansible_playbook": workstation.ANSIBLE_PLAYBOOK_PATH,
            "node_token": workstation.NODE_TOKEN_PATH,
            "hosts_json": workstation.HOSTS_JSON_PATH,
            "tmp": workstation.TMP_DIR,
        }
        tables["commits"] = {
            "infrastructure": infrastructure.required_commit[:12],
            "docs": checkouts.build_docs_history().required_commit[:12],
        }
        tables["group_vars"] = checkouts.GROUP_VAR_NAMES
    if workstation_snapshots := world.rolls.workstation_snapshots:
        tables["controller"]["snapshots"] = workstation_snapshots.name
    if layout.has(Part.PROXMOX):
        names["proxmox_snapshot"] = proxmox.SNAPSHOT_NAME
        tables["proxmox"] = {
            hypervisor.name: {"address": hypervisor.address, "user": hypervisor.user}
            for hypervisor in layout.hypervisors
            if hypervisor.name not in world.proxmox.nodes_without_access
        }
    if layout.ceph:
        monitors, ports = list(map(str, layout.ceph.monitors)), list(layout.ceph.ports)
        tables["ceph"] = asdict(layout.ceph) | {"monitors": monitors, "ports": ports}
    if not layout.has(Part.RUNBOOK_SITE):
        return _drop_empty(tables | {"names": names})
    if layout.has(Part.CEPH):
        names["ceph_secret"] = storage.CSI_SECRET[1]
    if layout.has(Part.CEPH) and world.storage.has_rbd_host:
        names["rbd_host"] = layout.admin_host.name
    if layout.has(Part.CEPH) and layout.gateway:
        tables["ceph"] = {
            "monitors": list(world.ceph_lan.monitor_ports),
            "ports": [*ceph_lan.MONITOR_PORTS],
            "gateway_interface": ceph_lan.CEPH_INTERFACE,
            "pool": storage.CEPH_POOL,
            "storage_class": storage.STORAGE_CLASS,
        }
        tables["tofu"] = tofu.INVENTORY_VALUES
    if layout.has(Part.ARGOCD):
        names |= gitops.INVENTORY_VALUES
    return _drop_empty(tables | {"names": names})


def _build_login(layout: Layout, machine: Machine, front_door_port: int) -> dict[str, Any]:
    """Return the address, port and user with which the suite logs in to the machine."""
    address, port = get_ssh_target(layout, machine, front_door_port)
    return {"address": address, "port": port, "user": machine.user}


def _build_bastion_entry(layout: Layout, bastion: Machine, port: int) -> dict[str, Any]:
    """Build the inventory entry for the bastion."""
    entry = {"name": bastion.name, **_build_login(layout, bastion, port), **_CLIENT_FILES}
    return entry | {"lan_address": bastion.address, **_build_vm_fields(bastion)}


def _build_node_entry(machine: Machine) -> dict[str, Any]:
    """Build the inventory entry for one control-plane or worker node."""
    node = {"name": machine.name, "address": machine.address, "role": machine.role.value}
    return _drop_empty(node | {"vip_priority": machine.priority}) | _build_vm_fields(machine)


def _build_node_details(layout: Layout, machine: Machine, node: Node) -> dict[str, Any]:
    """Return the keys of a node that the default lab does not need. An alias is left behind."""
    # A node that the file reaches directly is behind the bastion if that is the front door.
    via = machine.via or (layout.bastion and layout.bastion.name)
    login = {"address": machine.ssh_address, "port": machine.port, "user": machine.user, "via": via}
    details = {
        "address": str(node.address),
        "other_addresses": list(map(str, node.other_addresses)),
        "machine_id": node.machine_id,
        "label": machine.label and "=".join(machine.label),
        "ssh": _drop_empty(login) | {"sudo": machine.sudo},
        "rke2": node.paths and asdict(node.paths),
    }
    roles = {"etcd": node.has_etcd, "api_server": node.has_api_server}
    return _drop_empty(details) | {role: False for role, is_on in roles.items() if not is_on}


def _build_vm_fields(machine: Machine) -> dict[str, Any]:
    """Return the inventory fields for the machine's Proxmox node and VM ID, if it has them."""
    return {"proxmox_node": machine.proxmox_node, "vm_id": machine.vm_id} if machine.vm_id else {}


def _drop_empty(table: Mapping[str, Any]) -> dict[str, Any]:
    """Return the table without the keys that have no value. An empty list of parts is a value."""
    return {key: value for key, value in table.items() if value or key == "parts"}


def write_private_file(path: Path, text: str) -> Path:
    """Write a file that only the current user can read, and return its path."""
    path.touch(mode=0o600)
    path.write_text(text, encoding="utf-8")
    return path
