"""The commands that adopt a cluster which was applied before its log began."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rke2_acceptance.applylog.state.gate_status import list_gate_statuses
from rke2_acceptance.applylog.state.valid_records import RESTORE_GATE, was_measured
from rke2_acceptance.gates import Phase

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.applylog.state.log_state import LogState

_REFERENCE_PLACEHOLDER: Final = "NAME: where it is written down"
_F6_NOT_DONE_OPTION: Final = "--adopt=f6=not done: NAME, reason"


def needs_adoption(log: LogState) -> bool:
    """Return whether workers have joined although the log has no restore drill.

    Phase F6 can no longer run then, so only an adoption unblocks the later phases.
    """
    record = log.historical.records.get(RESTORE_GATE)
    return log.current.has_workers and not (
        record and (record.verdict.satisfies_dependents or was_measured(record))
    )


def list_adoption_steps(
    log: LogState, format_command: Callable[..., str], *, has_cilium: bool = True
) -> list[str]:
    """Return two alternative commands, each below the condition under which it is right.

    The suite cannot see whether F6 was done, so the operator has to choose. The command that
    claims less comes last, where `status` shows it as the next step. Phase D waits for phase E, so
    both are left out on a cluster without Cilium.
    """
    applied = [Phase.B, Phase.C, Phase.F6, *([Phase.E, Phase.D] if has_cilium else [])]
    open_phases = {
        status.gate.phase
        for status in list_gate_statuses(log)
        if not (status.is_satisfied or status.caveat)
    }
    phases = [phase.value.lower() for phase in applied if phase in open_phases]
    others = ",".join(phase for phase in phases if phase != "f6")
    return [
        "if the drills of phase F6 were done and that is written down:",
        format_command(f"--adopt={','.join(phases)}={_REFERENCE_PLACEHOLDER}"),
        "if they were not (they cannot be run once workers have joined):",
        format_command(
            *([f"--adopt={others}={_REFERENCE_PLACEHOLDER}"] if others else []), _F6_NOT_DONE_OPTION
        ),
    ]
