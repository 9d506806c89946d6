"""The test plans for F0.plan and their expected results."""

from typing import Final

from machines import tofu, tofu_builtin
from machines import tofu_changes as changes
from machines.tofu import VM_MODULE_FILE, FileChange
from machines.tofu_case import PlanCase

CASES: Final = (
    PlanCase("leg", "PASS", "192.168.96.31/20"),
    PlanCase("nothing", "FAIL", "adds no NIC", adds_ceph_nic=False),
    PlanCase(
        "nic-first",
        "FAIL",
        "NIC 0",
        changes.edit_variables(changes.FIRST_NIC, f"{changes.NEW_NIC},{changes.FIRST_NIC}"),
        adds_ceph_nic=False,
    ),
    PlanCase(
        "nic-too",
        "FAIL",
        "NIC 1",
        changes.edit_variables(changes.SECOND_NIC, changes.SECOND_NIC.replace("vmbr0", "vmbr1")),
    ),
    PlanCase(
        "two-nics",
        "FAIL",
        "would have 4",
        changes.edit_variables(changes.CEPH_NIC_COMMENT, f"{changes.SECOND_NIC},"),
    ),
    PlanCase(
        "firewall",
        "FAIL",
        "firewall",
        changes.edit_variables(changes.NEW_NIC, changes.NEW_NIC.replace("false", "true")),
    ),
    PlanCase(
        "bridge",
        "FAIL",
        "bridge",
        changes.edit_variables(changes.NEW_NIC, changes.NEW_NIC.replace("vmbr2", "vmbr3")),
    ),
    PlanCase(
        "address",
        "FAIL",
        "not a usable address",
        changes.edit_variables("192.168.96.31", "192.168.69.31"),
    ),
    PlanCase(
        "cores-too",
        "FAIL",
        "changes `cpu`",
        changes.edit_variables("cores     = 2", "cores     = 3"),
    ),
    PlanCase("replaced", "FAIL", "replaces", changes.edit_variables('"ns3243421"', '"ns3226939"')),
    PlanCase(
        "replaced-by-hand",
        "FAIL",
        "replaces",
        arguments=(f"-replace={tofu.INVENTORY_VALUES['resource']}",),
    ),
    PlanCase(
        "other-vm",
        "FAIL",
        changes.OTHER_VM_ADDRESS,
        changes.edit_variables("cores     = 4", "cores     = 5"),
    ),
    PlanCase(
        "other-replaced",
        "FAIL",
        changes.OTHER_VM_ADDRESS,
        changes.edit_variables('"ns3249468"', '"ns3226939"'),
    ),
    PlanCase(
        "other-destroyed",
        "FAIL",
        f"destroys, replaces or forgets `{changes.OTHER_VM_ADDRESS}",
        changes.edit_variables(
            changes.OTHER_VM_BLOCK_START, changes.OTHER_VM_BLOCK_START.replace("ops01", "ops02")
        ),
    ),
    PlanCase("all-destroyed", "FAIL", "destroys", arguments=("-destroy",)),
    PlanCase(
        "forgotten",
        "FAIL",
        "forgets `terraform_data.rendered`",
        changes.edit_main(changes.REMOVED_BLOCK),
    ),
    PlanCase(
        "moved",
        "PASS",
        "`terraform_data.rendered` → `terraform_data.written`",
        changes.edit_main(changes.MOVED_BLOCK),
    ),
    PlanCase(
        "imported",
        "FAIL",
        "imports",
        changes.edit_main(changes.RENDERED_RESOURCE + changes.IMPORT_BLOCK),
    ),
    PlanCase(
        "cloud-init",
        "PASS",
        "'cloud-init': '192.168.96.31/20'",
        initial_changes=(
            FileChange(
                VM_MODULE_FILE, changes.SINGLE_IP_CONFIG_BLOCK, changes.DYNAMIC_IP_CONFIG_BLOCK
            ),
        ),
    ),
    PlanCase(
        "sensitive",
        "PASS",
        "192.168.96.31/20",
        initial_changes=changes.edit_vm_module(
            changes.BRIDGE_LINE, changes.BRIDGE_LINE.replace("network", "sensitive(network") + ")"
        ),
    ),
    # Drift: changes that were made outside OpenTofu.
    PlanCase(
        "drift-of-addresses",
        "PASS",
        "ipv4_addresses",
        changes.simulate_drift(changes.GATEWAY_VM_FILE, "192.0.2.101", "192.0.2.99"),
    ),
    PlanCase(
        "drift-of-cores",
        "FAIL",
        "`cpu` drifted",
        changes.simulate_drift(changes.GATEWAY_VM_FILE, '"cores": 2', '"cores": 8'),
    ),
    PlanCase(
        "drift-of-a-nic",
        "PASS",
        "`network_device` drifted",
        changes.simulate_drift(changes.GATEWAY_VM_FILE, "BC:24:11:00:5F:01", "BC:24:11:00:FF:01"),
    ),
    PlanCase(
        "drift-all-gone",
        "FAIL",
        "it was deleted",
        changes.simulate_drift(changes.GATEWAY_VM_FILE, '"vm_id": 8031', None),
    ),
    PlanCase(
        "drift-elsewhere",
        "PASS",
        f"{changes.OTHER_VM_ADDRESS}.proxmox_virtual_environment_vm.this`: ipv4_addresses",
        changes.simulate_drift(changes.OTHER_VM_FILE, "192.0.2.100", "192.0.2.98"),
    ),
    PlanCase(
        "drift-elsewhere-undone",
        "FAIL",
        changes.OTHER_VM_ADDRESS,
        changes.simulate_drift(changes.OTHER_VM_FILE, '"cores": 4', '"cores": 8'),
    ),
    # Plans with unknown values, and files that are not usable plans.
    PlanCase(
        "nics-unknown",
        "FAIL",
        changes.OTHER_VM_ADDRESS,
        changes.edit_vm_module(
            "for_each = var.vm.nics", 'for_each = timestamp() == "" ? [] : var.vm.nics'
        ),
    ),
    PlanCase(
        "bridge-unknown",
        "UNKNOWN",
        "`bridge` of the new NIC is only known after the apply",
        changes.edit_vm_module(
            changes.BRIDGE_LINE,
            'bridge   = network_device.value.bridge == "vmbr2" ? substr(timestamp(), 0, 5) : '
            "network_device.value.bridge",
        ),
    ),
    PlanCase(
        "precondition",
        "UNKNOWN",
        "incomplete",
        changes.edit_main(changes.RENDERED_RESOURCE + changes.FAILING_PRECONDITION_BLOCK),
        expects_error=True,
    ),
    PlanCase(
        "unreadable-vm",
        "UNKNOWN",
        "incomplete",
        changes.simulate_drift(changes.OTHER_VM_FILE, '"vm_id": 8001', '"vm_id": '),
        expects_error=True,
    ),
    PlanCase(
        "targeted-at-gateway",
        "PASS",
        "192.168.96.31/20",
        arguments=(f"-target={tofu.INVENTORY_VALUES['resource']}",),
    ),
    PlanCase("refresh-only", "UNKNOWN", "appears 0 times", arguments=("-refresh-only",)),
    PlanCase(
        "targeted",
        "UNKNOWN",
        "appears 0 times",
        arguments=(f"-target={changes.OTHER_VM_ADDRESS}",),
    ),
    PlanCase("no-file", "UNKNOWN", "No such file", damage=changes.delete_plan),
    PlanCase("cut-off", "UNKNOWN", "not a valid zip file", damage=changes.truncate_plan),
    PlanCase(
        "other-version",
        "UNKNOWN",
        "created by OpenTofu or Terraform 1.10.5",
        damage=changes.downgrade_plan_version,
    ),
    PlanCase(
        "not-initialized", "UNKNOWN", "there is no package for", damage=changes.remove_provider
    ),
    PlanCase("a-state", "UNKNOWN", "not a plan", damage=changes.replace_plan_with_state),
    *tofu_builtin.CASES,
)
"""The plans that `make machines-full` creates with OpenTofu and checks with the suite.

OpenTofu's output for each is recorded in `selftests/components/ceph/plans/`.
"""
