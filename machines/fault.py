"""What a fault of the running lab is: it breaks one thing for good, and mends it again."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from machines import dirs, lab, topology
from machines.console import print_line
from machines.errors import LabError

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path


@dataclass(frozen=True, slots=True)
class Fault:
    """One fault.

    Attributes:
        inject: brings it about and waits until it shows.
        undo: mends it, also if `inject` got only half way; is given what `save_state` returned.
        save_state: what `undo` must know, read before anything is changed.
        phase: how far the lab must be applied for it.
    """

    name: str
    summary: str
    inject: Callable[[], None]
    undo: Callable[[str], None]
    save_state: Callable[[], str] = str
    phase: topology.Phase = topology.Phase.C

    @property
    def _state_file(self) -> Path:
        return dirs.get_state_dir() / "faults" / self.name

    @property
    def is_active(self) -> bool:
        """Whether it is in force."""
        return self._state_file.exists()

    def activate(self) -> None:
        """Bring the fault about, and wait until it shows.

        Raises:
            LabError: it is in force already, the lab is not up at its phase, or it does not show.
        """
        if not lab.LabState.load().phase.includes(self.phase):
            raise LabError(
                f"{self.name} needs more than is applied: `python -m machines up --phase "
                f"{self.phase}`"
            )
        if self.is_active:
            raise LabError(f"{self.name} is in force: `python -m machines mend {self.name}`")
        dirs.make_private_dir(self._state_file.parent)
        dirs.write_private_file(self._state_file, self.save_state())
        self.inject()

    def deactivate(self) -> None:
        """Undo the fault and wait until the machine has recovered. Fine when not in force.

        Raises:
            LabError: it does not recover; the text has the journal.
        """
        if not self.is_active:
            print_line(f"{self.name} is not in force")
            return
        self.undo(self._state_file.read_text())
        self._state_file.unlink()
