"""Changes to the reviewed plan, and damage to its file, that F0.plan must detect."""

import zipfile
from pathlib import Path
from typing import Final

from machines import topology
from machines.tofu import (
    HYPERVISOR_DIR,
    MAIN_FILE,
    PLAN_FILE,
    VARIABLES_FILE,
    VM_MODULE_FILE,
    FileChange,
)

GATEWAY_VM_FILE: Final = f"{HYPERVISOR_DIR}/8031.json"
OTHER_VM_FILE: Final = f"{HYPERVISOR_DIR}/8001.json"
OTHER_VM_ADDRESS: Final = 'module.vm["wetopi-ops01"]'
FIRST_NIC: Final = '{ bridge = "vmbr4", ipv4_address = "10.72.0.2/23", firewall = false }'
SECOND_NIC: Final = '{ bridge = "vmbr0", ipv4_address = "203.0.113.31/24", firewall = false }'
NEW_NIC: Final = '{ bridge = "vmbr2", ipv4_address = "192.168.96.31/20", firewall = false }'
CEPH_NIC_COMMENT: Final = "# ADR-0004: the leg into the Ceph network."
OTHER_VM_BLOCK_START: Final = '  wetopi-ops01 = {\n    node_name = "ns3249468"'
BRIDGE_LINE: Final = "bridge   = network_device.value.bridge"
RENDERED_RESOURCE: Final = 'resource "terraform_data" "rendered" {\n  input = keys(var.vms)\n}\n'
SINGLE_IP_CONFIG_BLOCK: Final = """\
    ip_config {
      ipv4 {
        address = var.vm.nics[0].ipv4_address
      }
    }
"""
DYNAMIC_IP_CONFIG_BLOCK: Final = """\
    dynamic "ip_config" {
      for_each = var.vm.nics
      content {
        ipv4 {
          address = ip_config.value.ipv4_address
        }
      }
    }
"""
IMPORT_BLOCK: Final = """\
import {
  to = proxmox_virtual_environment_vm.spare
  id = "8001"
}

resource "proxmox_virtual_environment_vm" "spare" {
  node_name = "ns3249468"
  vm_id     = 8001
}
"""
REMOVED_BLOCK: Final = """\
removed {
  from = terraform_data.rendered
}
"""
MOVED_BLOCK: Final = (
    RENDERED_RESOURCE.replace('"rendered"', '"written"')
    + """\
moved {
  from = terraform_data.rendered
  to   = terraform_data.written
}
"""
)
FAILING_PRECONDITION_BLOCK: Final = """\
resource "terraform_data" "checked" {
  lifecycle {
    precondition {
      condition     = length(var.vms) > 9
      error_message = "Nine VMs are too few."
    }
  }
}
"""


def edit_variables(old: str, new: str) -> tuple[FileChange, ...]:
    """Return a change that replaces a text in the variables file."""
    return (FileChange(VARIABLES_FILE, old, new),)


def edit_main(new: str, old: str = RENDERED_RESOURCE) -> tuple[FileChange, ...]:
    """Return a change that replaces a text in main.tf, by default an unreferenced resource."""
    return (FileChange(MAIN_FILE, old, new),)


def edit_vm_module(old: str, new: str) -> tuple[FileChange, ...]:
    """Return a change that replaces a text in the VM module."""
    return (FileChange(VM_MODULE_FILE, old, new),)


def simulate_drift(file: str, old: str, new: str | None) -> tuple[FileChange, ...]:
    """Return a change to a VM on the hypervisor. If `new` is None, the VM is deleted."""
    return (FileChange(file, old, new),)


def delete_plan(production_dir: Path) -> None:
    """Delete the plan file."""
    (production_dir / PLAN_FILE).unlink()


def truncate_plan(production_dir: Path) -> None:
    """Truncate the plan file."""
    plan = production_dir / PLAN_FILE
    plan.write_bytes(plan.read_bytes()[:2000])


def downgrade_plan_version(production_dir: Path) -> None:
    """Make the plan file claim that an older OpenTofu saved it."""
    plan = production_dir / PLAN_FILE
    with zipfile.ZipFile(plan) as old:
        parts = {name: old.read(name) for name in old.namelist()}
    parts["tfplan"] = parts["tfplan"].replace(topology.OPENTOFU_VERSION.encode(), b"1.10.5")
    with zipfile.ZipFile(plan, "w", zipfile.ZIP_DEFLATED) as new:
        for name, content in parts.items():
            new.writestr(name, content)


def remove_provider(production_dir: Path) -> None:
    """Remove the provider, as if `tofu init` had never run."""
    (production_dir / ".terraform").rename(production_dir / "elsewhere")


def replace_plan_with_state(production_dir: Path) -> None:
    """Overwrite the plan file with the state file."""
    (production_dir / PLAN_FILE).write_bytes((production_dir / "terraform.tfstate").read_bytes())
