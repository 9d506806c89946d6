"""Plans in which the gateway is a `terraform_data` resource of OpenTofu's built-in provider.

The resource address and the path of the NICs differ from those of a Proxmox provider, which an
inventory can configure. A single attribute, `input`, holds everything.
"""

from functools import partial
from typing import Final

from machines import tofu_changes as changes
from machines.tofu import MAIN_FILE, FileChange
from machines.tofu_case import PlanCase

GATEWAY_RESOURCE: Final = "terraform_data.gateway"
NICS_ATTRIBUTE_PATH: Final = "input.nics"

_MODULE_BLOCK: Final = """\
module "vm" {
  source   = "../../modules/vm"
  for_each = var.vms
  name     = each.key
  vm       = each.value
  password = var.password
}
"""
_INPUT_BLOCK: Final = """\
input = {
    cores = var.vms["wetopi-natgw01"].cores
    nics  = var.vms["wetopi-natgw01"].nics
  }
"""
_NICS_LINE: Final = 'nics  = var.vms["wetopi-natgw01"].nics'
_GATEWAY_BLOCK: Final = f"""\
resource "terraform_data" "gateway" {{
  {_INPUT_BLOCK}\
  triggers_replace = [var.vms["wetopi-natgw01"].node_name]
}}
"""
_INITIAL_CHANGES: Final = (
    FileChange(MAIN_FILE, _MODULE_BLOCK, _GATEWAY_BLOCK),
    FileChange(MAIN_FILE, "{ for name, vm in module.vm : name => vm.addresses }", "var.hypervisor"),
)
_FALSE_AFTER_APPLY: Final = 'timestamp() == ""'

_build_case: Final = partial(PlanCase, initial_changes=_INITIAL_CHANGES, uses_builtin_provider=True)

CASES: Final = (
    _build_case("builtin", "PASS", "192.168.96.31/20"),
    _build_case("builtin-nothing", "FAIL", "adds no NIC", adds_ceph_nic=False),
    _build_case(
        "builtin-replaced",
        "FAIL",
        "replaces",
        changes.edit_variables('"ns3243421"', '"ns3226939"'),
    ),
    _build_case(
        "builtin-replaced-by-hand", "FAIL", "replaces", arguments=(f"-replace={GATEWAY_RESOURCE}",)
    ),
    _build_case(
        "builtin-nic-between",
        "FAIL",
        "NIC 1",
        changes.edit_variables(changes.SECOND_NIC, f"{changes.NEW_NIC},{changes.SECOND_NIC}"),
        adds_ceph_nic=False,
    ),
    _build_case(
        "builtin-two-nics",
        "FAIL",
        "would have 4",
        changes.edit_variables(changes.CEPH_NIC_COMMENT, f"{changes.SECOND_NIC},"),
    ),
    _build_case(
        "builtin-bridge",
        "FAIL",
        "bridge",
        changes.edit_variables(changes.NEW_NIC, changes.NEW_NIC.replace("vmbr2", "vmbr3")),
    ),
    _build_case(
        "builtin-cores-too",
        "FAIL",
        "changes `input`",
        changes.edit_variables("cores     = 2", "cores     = 3"),
    ),
    _build_case(
        "builtin-other",
        "FAIL",
        "also changes `terraform_data.rendered`",
        changes.edit_variables(
            changes.OTHER_VM_BLOCK_START, changes.OTHER_VM_BLOCK_START.replace("ops01", "ops02")
        ),
    ),
    _build_case(
        "builtin-other-destroyed",
        "FAIL",
        "destroys, replaces or forgets `terraform_data.rendered`",
        changes.edit_main(""),
    ),
    _build_case(
        "builtin-nics-unknown",
        "UNKNOWN",
        "list of NICs is only known after the apply",
        changes.edit_main(_NICS_LINE.replace("= ", f"= {_FALSE_AFTER_APPLY} ? [] : "), _NICS_LINE),
    ),
    _build_case(
        "builtin-input-unknown",
        "UNKNOWN",
        "list of NICs is only known after the apply",
        changes.edit_main(
            _INPUT_BLOCK.replace("= ", f"= {_FALSE_AFTER_APPLY} ? null : ", 1), _INPUT_BLOCK
        ),
    ),
    _build_case(
        "builtin-precondition",
        "UNKNOWN",
        "incomplete",
        changes.edit_main(changes.RENDERED_RESOURCE + changes.FAILING_PRECONDITION_BLOCK),
        expects_error=True,
    ),
)
"""The cases with the built-in provider, which are included in `tofu_cases.CASES`."""
