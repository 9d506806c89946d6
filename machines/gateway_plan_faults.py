"""Faults of the saved plan on the bastion."""

from typing import Final

from machines import gateway_plan, tofu, tofu_changes, topology
from machines.fault import Fault
from machines.tofu_cases import CASES

_OTHER_VM_REPLACED_CASE: Final = next(case for case in CASES if case.name == "other-replaced")


def _restore_plan(_: str) -> None:
    """Save the correct OpenTofu plan for the gateway on the bastion again."""
    gateway_plan.save_gateway_plan()


FAULTS: Final = (
    Fault(
        "plan-replaces-another",
        "the saved plan adds the Ceph NIC but also replaces another VM",
        lambda: gateway_plan.save_gateway_plan(_OTHER_VM_REPLACED_CASE.extra_changes),
        _restore_plan,
        phase=topology.Phase.D,
    ),
    Fault(
        "plan-cut-off",
        "the plan file on the bastion is truncated",
        lambda: tofu_changes.truncate_plan(
            gateway_plan.get_bastion_workspace().folder / tofu.PRODUCTION_DIR
        ),
        _restore_plan,
        phase=topology.Phase.D,
    ),
)
