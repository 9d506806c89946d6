"""A plan that F0.plan is tried on: how it differs from the reviewed one, and what is right."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from machines.tofu import ADD_CEPH_NIC

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

    from machines.tofu import FileChange


@dataclass(frozen=True, slots=True)
class PlanCase:
    """One plan.

    Attributes:
        verdict: the right one.
        expected_text: a text in its findings or, of a PASS, in what is recorded.
        extra_changes: changes beside the reviewed one, once the VMs are there.
        adds_ceph_nic: whether the reviewed change is made at all.
        initial_changes: what of the configuration is otherwise from the start.
        arguments: more arguments of `tofu plan`.
        expects_error: planning ends with an error, and saves the plan all the same.
        damage: what becomes of the folder with the plan afterwards.
        uses_builtin_provider: the gateway is OpenTofu's own `terraform_data`: one attribute for everything.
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
        """All that is changed once the VMs are there, in order."""
        return (*((ADD_CEPH_NIC,) if self.adds_ceph_nic else ()), *self.extra_changes)
