"""A fault of the running lab, which breaks one thing until it is undone."""

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from machines import dirs, lab, topology
from machines.console import print_line
from machines.errors import LabError


@dataclass(frozen=True, slots=True)
class Fault:
    """A named fault that can be injected and undone.

    Attributes:
        inject: Injects the fault and waits until it takes effect.
        undo: Undoes the fault, even if `inject` failed halfway. It receives the result of
            `save_state`.
        save_state: Returns what `undo` needs to know. It is called before anything is changed.
        phase: The phase that the lab must have reached.
        real_pods: Whether the fault needs the lab with real pods instead of the runbook's.
    """

    name: str
    summary: str
    inject: Callable[[], None]
    undo: Callable[[str], None]
    save_state: Callable[[], str] = str
    phase: topology.Phase = topology.Phase.C
    real_pods: bool = False

    @property
    def _state_file(self) -> Path:
        """Return the path of the file that exists while this fault is injected."""
        return dirs.get_state_dir() / "faults" / self.name

    @property
    def is_active(self) -> bool:
        """Return whether the fault is currently injected."""
        return self._state_file.exists()

    def activate(self) -> None:
        """Inject the fault and wait until it takes effect.

        Raises:
            LabError: The fault is already active or does not take effect, or the lab has not
                reached its phase.
        """
        state = lab.LabState.load()
        if self.real_pods and not state.real_pods:
            raise LabError(f"{self.name} needs real pods: `python -m machines up --pods`")
        if state.real_pods and not self.real_pods:
            raise LabError(f"{self.name} needs the runbook's lab: `python -m machines up`")
        if not state.phase.includes(self.phase):
            raise LabError(
                f"{self.name} needs a later phase: `python -m machines up --phase {self.phase}`"
            )
        if self.is_active:
            raise LabError(f"{self.name} is already active: `python -m machines undo {self.name}`")
        dirs.make_private_dir(self._state_file.parent)
        dirs.write_private_file(self._state_file, self.save_state())
        self.inject()

    def deactivate(self) -> None:
        """Undo the fault, if it is active, and wait until the machine has recovered.

        Raises:
            LabError: The machine did not recover. The message includes its journal.
        """
        if not self.is_active:
            print_line(f"{self.name} is not active")
            return
        self.undo(self._state_file.read_text())
        self._state_file.unlink()


def define_pod_fault(
    name: str, summary: str, inject: Callable[[], None], undo: Callable[[], None]
) -> Fault:
    """Return a fault that needs real pods, and that can be undone without any saved state."""
    return Fault(name, f"with real pods: {summary}", inject, lambda _: undo(), real_pods=True)
