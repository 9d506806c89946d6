"""The commands that adopt a cluster which was applied before its log began."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rke2_acceptance.applylog.counting.book import RESTORE, measured
from rke2_acceptance.applylog.counting.standing import standings
from rke2_acceptance.gates import Phase

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.applylog.counting.log import Log

_WHERE: Final = "NAME: where it is written down"
_NOT_DONE: Final = "--adopt=f6=not done: NAME, reason"


def needs_adoption(log: Log) -> bool:
    """Return whether workers have joined although the log knows of no restore drill.

    Phase F6 can no longer run then, so only an adoption opens the later phases.
    """
    record = log.dated.records.get(RESTORE)
    return log.now.running and not (record and (record.verdict.satisfies or measured(record)))


def adoption_steps(log: Log, command: Callable[..., str], *, cilium: bool = True) -> list[str]:
    """Return two alternative commands, each below the condition under which it is right.

    The suite cannot see whether F6 was done, so the operator has to choose. The command that
    claims less comes last, where `status` shows it as the next step. Phase D waits for phase E, so
    both are left out on a cluster without Cilium.
    """
    applied = [Phase.B, Phase.C, Phase.F6, *([Phase.E, Phase.D] if cilium else [])]
    open_ = {each.gate.phase for each in standings(log) if not (each.holds or each.caveat)}
    phases = [phase.value.lower() for phase in applied if phase in open_]
    others = ",".join(phase for phase in phases if phase != "f6")
    return [
        "if the drills of phase F6 were done and that is written down:",
        command(f"--adopt={','.join(phases)}={_WHERE}"),
        "if they were not (they cannot be run once workers have joined):",
        command(*([f"--adopt={others}={_WHERE}"] if others else []), _NOT_DONE),
    ]
