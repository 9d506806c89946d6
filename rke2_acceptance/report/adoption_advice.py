"""The commands that adopt a cluster which was applied before its log began."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.applylog.state.gate_status import list_gate_statuses
from rke2_acceptance.applylog.state.valid_records import was_measured

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.applylog.state.log_state import LogState
    from rke2_acceptance.procedure.step import Step


def find_step_to_adopt(log: LogState) -> Step | None:
    """Return the phase that only an adoption can supply, or None if no adoption is needed."""
    record = log.historical.records.get(log.rules.restore_gate or "")
    has_restore = bool(record and (record.verdict.satisfies_dependents or was_measured(record)))
    return log.rules.find_step_to_adopt(
        has_workers=log.current.has_workers, has_restore=has_restore
    )


def list_adoption_steps(
    log: LogState, format_command: Callable[..., str], *, has_cilium: bool = True
) -> list[str]:
    """Return the lines that advise how to adopt the phases that are still open."""
    open_phases = {
        status.gate.phase
        for status in list_gate_statuses(log)
        if not (status.is_satisfied or status.caveat)
    }
    return log.rules.list_adoption_steps(open_phases, format_command, has_cilium=has_cilium)
