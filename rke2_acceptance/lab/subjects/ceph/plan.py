"""The saved plan that gives the gateway its leg, as OpenTofu and the bpg provider make it (F0)."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.lab.model import layout
from rke2_acceptance.lab.subjects.ceph.network import ADDRESS
from rke2_acceptance.lab.subjects.imitation import compact

if TYPE_CHECKING:
    from rke2_acceptance.lab.api.objects import Object
    from rke2_acceptance.lab.model.world import World


CHDIR = "~/wetopi-infrastructure/tofu/proxmox/environments/prod"
FILE = "ceph-leg.tfplan"
PATH = f"{layout.HOME}/wetopi-infrastructure/tofu/proxmox/environments/prod/{FILE}"
GATEWAY = "wetopi-natgw01"
RESOURCE = f'module.vm["{GATEWAY}"].proxmox_virtual_environment_vm.this'
FACTS = {
    "host": "bastion",
    "program": "~/bin/tofu",
    "chdir": CHDIR,
    "plan": FILE,
    "resource": RESOURCE,
    "nics": "network_device",
    "ip_config": "initialization.ip_config",
    "bridge": "vmbr2",
}
"""What an inventory says of it."""
_SENSITIVE = {"initialization": [{"user_account": [{"password": True}]}]}
_MAGIC = b"PK\x03\x04"
_KIND = {"mode": "managed", "type": "proxmox_virtual_environment_vm", "name": "this"}
WAYS = (
    "cloud-init",
    "destroys",
    "drifted",
    "errored",
    "firewall",
    "first-nic",
    "forgets",
    "more-memory",
    "other-address",
    "other-resource",
    "replaces",
    "two-nics",
)


def shown(content: bytes) -> bytes | None:
    """What `tofu show -json` makes of a plan file; None of anything else."""
    return content.removeprefix(_MAGIC) if content.startswith(_MAGIC) else None


def document(world: World, how: str = "") -> Object:
    """The plan as `tofu show -json` tells it."""
    password = world.seed.hex("proxmox password", digits=24)
    before = _vm(GATEWAY, 8031, [_nic("vmbr4", "02:00"), _nic("vmbr0", "02:01")], password)
    drifted = before | {"ipv4_addresses": [["127.0.0.1"]]}
    drifted |= {"network_device": []} if how == "drifted" else {}
    drift, changes = _change(RESOURCE, "update", drifted, before), _changes(before, password, how)
    for change in (drift, *changes) if how == "other-resource" else ():
        change["address"] = change["address"].replace("module.vm[", "module.vms[")
    leg = "192.168.69.31" if how == "other-address" else ADDRESS
    bridges = {"vmbr4": "10.72.0.2/23", "vmbr0": "203.0.113.31/24", "vmbr2": f"{leg}/20"}
    nics = [{"bridge": name, "ipv4_address": ip, "firewall": False} for name, ip in bridges.items()]
    vms = {GATEWAY: {"cores": 2, "nics": nics}, "wetopi-ops01": {"cores": 2}}
    output = _difference("update", {GATEWAY: before["ipv4_addresses"]}, {}, sensitive=False)
    # The NICs are `dynamic` blocks, of which a plan does not tell.
    names = ("name", "node_name", "vm_id", "cpu", "initialization", "tags")
    vm: Object = {"address": f"{_KIND['type']}.this", **_KIND, "provider_config_key": "proxmox"}
    vm |= {"expressions": {name: {} for name in names}, "schema_version": 0}
    return {
        "format_version": "1.2",
        "terraform_version": "1.10.6",
        "variables": {"proxmox_password": {"value": password}, "vms": {"value": vms}},
        "planned_values": {"root_module": {}},
        "resource_drift": [drift],
        "resource_changes": changes,
        "output_changes": {"ansible_inventory": output | {"after_unknown": {GATEWAY: True}}},
        "prior_state": {"format_version": "1.0", "terraform_version": "1.10.6", "values": {}},
        "configuration": {"root_module": {"module_calls": {"vm": {"module": {"resources": [vm]}}}}},
        "relevant_attributes": [{"resource": RESOURCE, "attribute": ["ipv4_addresses"]}],
        "timestamp": "2026-08-30T02:10:00Z",
        "errored": how == "errored",
    }


def _changes(before: Object, password: str, how: str) -> list[Object]:
    # An update does not mark the address of a new NIC as unknown: it is null.
    new = _nic("vmbr2", "") | {"mac_address": None, "firewall": how == "firewall"}
    old = before["network_device"]
    nics = {"first-nic": [new, *old], "two-nics": [*old, new, _nic("vmbr2", "02:09")]}
    after = _vm(GATEWAY, 8031, nics.get(how, [*old, new]), password)
    del after["ipv4_addresses"]
    gateway = _change(RESOURCE, "update", before, after)
    gateway["change"]["after_unknown"] = {
        "cpu": [{}],
        "initialization": [{"ip_config": [{"ipv4": [{}]}], "user_account": [{}]}],
        "ipv4_addresses": True,
        "memory": [],
        "network_device": [{}, {}, {}],
        "tags": [False],
    }
    other = _vm("wetopi-ops01", 8001, [_nic("vmbr4", "03:00")], password)
    bastion = _change(RESOURCE.replace(GATEWAY, other["name"]), "no-op", other, other)
    if action := {"destroys": "delete", "forgets": "forget"}.get(how):
        bastion["change"] |= {"actions": [action], "after": None}
    elif how == "replaces":
        gateway["change"].update(actions=["delete", "create"], replace_paths=[["network_device"]])
    elif how == "more-memory":
        after["memory"] = [{"dedicated": 8192}]
    elif how == "cloud-init":  # as the configuration of some modules does it
        address = {"address": f"{ADDRESS}/20", "gateway": ""}
        after["initialization"][0]["ip_config"].append({"ipv4": [address]})
        read = _change("data.proxmox_virtual_environment_nodes.all", "read", None, {})
        return [gateway, bastion, read | {"mode": "data"}]
    return [gateway, bastion]


def _vm(name: str, vm_id: int, nics: list[Object], password: str) -> Object:
    address = {"ipv4": [{"address": "10.72.0.2/23", "gateway": ""}]}
    account = {"password": password, "username": "ubuntu"}
    return {
        "name": name,
        "node_name": "ns3243421",
        "vm_id": vm_id,
        "cpu": [{"cores": 2, "type": "host"}],
        "initialization": [{"ip_config": [address], "user_account": [account]}],
        "ipv4_addresses": [["127.0.0.1"], ["10.72.0.2"]],
        "memory": [],
        "network_device": nics,
        "tags": ["wetopi"],
        "timeout_create": None,
    }


def _nic(bridge: str, mac: str) -> Object:
    plugged = {"bridge": bridge, "disconnected": False, "enabled": True, "firewall": False}
    unset = dict.fromkeys(("mtu", "queues", "rate_limit", "vlan_id"), 0)
    return {**plugged, "mac_address": f"BC:24:11:00:{mac}", "model": "virtio", **unset}


def _change(address: str, action: str, before: object, after: object) -> Object:
    where = {"address": address, "module_address": address.partition(".proxmox")[0], **_KIND}
    change = _difference(action, before, after, sensitive=_SENSITIVE)
    return {**where, "provider_name": "registry.opentofu.org/bpg/proxmox", "change": change}


def _difference(action: str, before: object, after: object, sensitive: object) -> Object:
    marks = {"after_unknown": {}, "before_sensitive": sensitive, "after_sensitive": sensitive}
    return {"actions": [action], "before": before, "after": after, **marks}


def changed(world: World, how: str = "") -> bytes:
    """The plan file, binary for everybody but `tofu show`; otherwise in one of the WAYS."""
    return _MAGIC + compact(document(world, how)).encode() + b"\n"
