"""A test plan for F0.plan: how it differs from the reviewed plan, and the expected result."""

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from machines.tofu import ADD_CEPH_NIC
lazy from machines.tofu import FileChange


@dataclass(frozen=True, slots=True)
class PlanCase:
    """One test plan and its expected result.

    Attributes:
        verdict: The expected verdict.
        expected_text: A text in the findings or, for a PASS, in the recorded facts.
        extra_changes: Changes besides the reviewed one, made after the VMs exist.
        adds_ceph_nic: Whether the reviewed change is made at all.
        initial_changes: Changes to the configuration before the VMs are created.
        arguments: Extra arguments for `tofu plan`.
        expects_error: Whether planning exits with an error, although it still saves the plan.
        damage: A function that damages the plan's directory afterwards.
        uses_builtin_provider: Whether the gateway is a `terraform_data` with a single attribute.
    """

    name: str
    verdict: str
    expected_text: str
    extra_changes: tuple[FileChange, ...] = ()
    adds_ceph_nic: bool = True
    initial_changes: tuple[FileChange, ...] = ()
    arguments: tuple[str, ...] = ()
    expects_error: bool = False
    damage: Callable[[Path], None] | None = None
    uses_builtin_provider: bool = False

    @property
    def changes(self) -> tuple[FileChange, ...]:
        """Return all the changes that are made after the VMs exist, in order."""
        return (*((ADD_CEPH_NIC,) if self.adds_ceph_nic else ()), *self.extra_changes)
