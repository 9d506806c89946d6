"""The saved OpenTofu plan (bpg provider) for the gateway's Ceph interface, and `tofu show`."""

from rke2_acceptance.lab.components.ceph.network import GATEWAY_CEPH_ADDRESS
from rke2_acceptance.lab.model.filesystem import FileError
from rke2_acceptance.lab.tools.call import Invocation, UsageError, format_compact_json
lazy from rke2_acceptance.lab.api.objects import KubeObject
lazy from rke2_acceptance.lab.model.world import World

WORKING_DIR = "~/wetopi-infrastructure/tofu/proxmox/environments/prod"
PLAN_FILE_NAME = "ceph-leg.tfplan"
GATEWAY_NAME = "wetopi-natgw01"
GATEWAY_RESOURCE = f'module.vm["{GATEWAY_NAME}"].proxmox_virtual_environment_vm.this'
INVENTORY_VALUES = {
    "host": "bastion",
    "program": "~/bin/tofu",
    "chdir": WORKING_DIR,
    "plan": PLAN_FILE_NAME,
    "resource": GATEWAY_RESOURCE,
    "nics": "network_device",
    "ip_config": "initialization.ip_config",
    "bridge": "vmbr2",
}
"""The inventory settings that describe this plan."""
_SENSITIVE_ATTRIBUTES = {"initialization": [{"user_account": [{"password": True}]}]}
_ZIP_MAGIC = b"PK\x03\x04"
_VM_RESOURCE_FIELDS = {"mode": "managed", "type": "proxmox_virtual_environment_vm", "name": "this"}
PLAN_VARIANTS = (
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

_UNREADABLE_PLAN_ERROR = """
Error: Failed to read the given file as a state or plan file

State read error: Error {state}

Plan read error: couldn't load the provided path as either a local plan file
({plan}) or a saved cloud plan ({plan})
"""


def get_plan_path(world: World) -> str:
    """Return the absolute path of the saved plan on the bastion."""
    return f"{world.bastion.machine.home}{WORKING_DIR.removeprefix('~')}/{PLAN_FILE_NAME}"


def extract_plan_json(content: bytes) -> bytes | None:
    """Return the JSON in a plan file, or None if the content is not a plan file."""
    return content.removeprefix(_ZIP_MAGIC) if content.startswith(_ZIP_MAGIC) else None


def build_plan_document(world: World, variant: str = "") -> KubeObject:
    """Return the plan as `tofu show -json` prints it."""
    password = world.seed.derive_hex("proxmox password", digits=24)
    before = _build_vm(
        GATEWAY_NAME, 8031, [_build_nic("vmbr4", "02:00"), _build_nic("vmbr0", "02:01")], password
    )
    drifted = before | {"ipv4_addresses": [["127.0.0.1"]]}
    drifted |= {"network_device": []} if variant == "drifted" else {}
    drift, changes = (
        _build_resource_change(GATEWAY_RESOURCE, "update", drifted, before),
        _build_resource_changes(before, password, variant),
    )
    for change in (drift, *changes) if variant == "other-resource" else ():
        change["address"] = change["address"].replace("module.vm[", "module.vms[")
    ceph_address = "192.168.69.31" if variant == "other-address" else GATEWAY_CEPH_ADDRESS
    bridges = {"vmbr4": "10.72.0.2/23", "vmbr0": "203.0.113.31/24", "vmbr2": f"{ceph_address}/20"}
    nics = [{"bridge": name, "ipv4_address": ip, "firewall": False} for name, ip in bridges.items()]
    vms = {GATEWAY_NAME: {"cores": 2, "nics": nics}, "wetopi-ops01": {"cores": 2}}
    output = _build_change("update", {GATEWAY_NAME: before["ipv4_addresses"]}, {}, sensitive=False)
    # The NICs are `dynamic` blocks, which a plan's configuration does not show.
    names = ("name", "node_name", "vm_id", "cpu", "initialization", "tags")
    vm: KubeObject = {
        "address": f"{_VM_RESOURCE_FIELDS['type']}.this",
        **_VM_RESOURCE_FIELDS,
        "provider_config_key": "proxmox",
    }
    vm |= {"expressions": {name: {} for name in names}, "schema_version": 0}
    return {
        "format_version": "1.2",
        "terraform_version": "1.11.5",
        "variables": {"proxmox_password": {"value": password}, "vms": {"value": vms}},
        "planned_values": {"root_module": {}},
        "resource_drift": [drift],
        "resource_changes": changes,
        "output_changes": {"ansible_inventory": output | {"after_unknown": {GATEWAY_NAME: True}}},
        "prior_state": {"format_version": "1.0", "terraform_version": "1.11.5", "values": {}},
        "configuration": {"root_module": {"module_calls": {"vm": {"module": {"resources": [vm]}}}}},
        "relevant_attributes": [{"resource": GATEWAY_RESOURCE, "attribute": ["ipv4_addresses"]}],
        "timestamp": "2026-08-30T02:10:00Z",
        "errored": variant == "errored",
    }


def _build_resource_changes(before: KubeObject, password: str, variant: str) -> list[KubeObject]:
    """Return the plan's `resource_changes` for the given variant."""
    # An update does not mark the address of a new NIC as unknown: it is null.
    new = _build_nic("vmbr2", "") | {"mac_address": None, "firewall": variant == "firewall"}
    old = before["network_device"]
    nics = {"first-nic": [new, *old], "two-nics": [*old, new, _build_nic("vmbr2", "02:09")]}
    after = _build_vm(GATEWAY_NAME, 8031, nics.get(variant, [*old, new]), password)
    del after["ipv4_addresses"]
    gateway = _build_resource_change(GATEWAY_RESOURCE, "update", before, after)
    gateway["change"]["after_unknown"] = {
        "cpu": [{}],
        "initialization": [{"ip_config": [{"ipv4": [{}]}], "user_account": [{}]}],
        "ipv4_addresses": True,
        "memory": [],
        "network_device": [{}, {}, {}],
        "tags": [False],
    }
    other = _build_vm("wetopi-ops01", 8001, [_build_nic("vmbr4", "03:00")], password)
    bastion = _build_resource_change(
        GATEWAY_RESOURCE.replace(GATEWAY_NAME, other["name"]), "no-op", other, other
    )
    if action := {"destroys": "delete", "forgets": "forget"}.get(variant):
        bastion["change"] |= {"actions": [action], "after": None}
    elif variant == "replaces":
        gateway["change"].update(actions=["delete", "create"], replace_paths=[["network_device"]])
    elif variant == "more-memory":
        after["memory"] = [{"dedicated": 8192}]
    # Some modules also configure the new address through cloud-init.
    elif variant == "cloud-init":
        address = {"address": f"{GATEWAY_CEPH_ADDRESS}/20", "gateway": ""}
        after["initialization"][0]["ip_config"].append({"ipv4": [address]})
        read = _build_resource_change(
            "data.proxmox_virtual_environment_nodes.all", "read", None, {}
        )
        return [gateway, bastion, read | {"mode": "data"}]
    return [gateway, bastion]


def _build_vm(name: str, vm_id: int, nics: list[KubeObject], password: str) -> KubeObject:
    """Build the attributes of a Proxmox VM as they appear in an OpenTofu plan."""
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


def _build_nic(bridge: str, mac_suffix: str) -> KubeObject:
    """Build the attributes of a VM's network device as they appear in an OpenTofu plan."""
    plugged = {"bridge": bridge, "disconnected": False, "enabled": True, "firewall": False}
    unset = dict.fromkeys(("mtu", "queues", "rate_limit", "vlan_id"), 0)
    return {**plugged, "mac_address": f"BC:24:11:00:{mac_suffix}", "model": "virtio", **unset}


def _build_resource_change(address: str, action: str, before: object, after: object) -> KubeObject:
    """Build the entry for one VM in the resource changes of an OpenTofu plan."""
    identity = {
        "address": address,
        "module_address": address.partition(".proxmox")[0],
        **_VM_RESOURCE_FIELDS,
    }
    change = _build_change(action, before, after, sensitive=_SENSITIVE_ATTRIBUTES)
    return {**identity, "provider_name": "registry.opentofu.org/bpg/proxmox", "change": change}


def _build_change(action: str, before: object, after: object, sensitive: object) -> KubeObject:
    """Return the `change` object of a resource or output in a plan."""
    marks = {"after_unknown": {}, "before_sensitive": sensitive, "after_sensitive": sensitive}
    return {"actions": [action], "before": before, "after": after, **marks}


def build_plan_file(world: World, variant: str = "") -> bytes:
    """Return a binary plan file that only the lab's `tofu show` can read.

    `variant` is empty for the expected plan, or one of `PLAN_VARIANTS`.
    """
    text = format_compact_json(build_plan_document(world, variant))
    if gateway := world.layout.gateway:
        # The resource's address stays, because the lab's inventory names it.
        text = text.replace(f'"{GATEWAY_NAME}"', f'"{gateway.name}"')
    return _ZIP_MAGIC + text.encode() + b"\n"


async def tofu(call: Invocation) -> int:
    """Simulate `tofu -chdir=DIRECTORY show -no-color -json PLAN`."""
    arguments = list(call.arguments)
    directory = call.make_absolute(".")
    if arguments and arguments[0].startswith("-chdir="):
        directory = call.make_absolute(arguments.pop(0).removeprefix("-chdir="))
    if len(arguments) != 4 or arguments[:3] != ["show", "-no-color", "-json"]:
        raise UsageError("Usage: tofu [global options] show [options] [path]")
    name = arguments[3]
    try:
        content = call.files.read(f"{directory}/{name}", call.user)
    except FileError:
        reason = f"open {name}: no such file or directory"
        return call.fail(
            _UNREADABLE_PLAN_ERROR.format(state=f"loading statefile: {reason}", plan=reason)
        )
    plan_json = extract_plan_json(content)
    if plan_json is None:
        state = f"reading {name} as a statefile: 2 problems"
        return call.fail(
            _UNREADABLE_PLAN_ERROR.format(state=state, plan="zip: not a valid zip file")
        )
    call.write(plan_json)
    return 0
