"""How far the runbook has been applied in the lab."""

from enum import Enum


class Phase(Enum):
    """The runbook's phases in execution order. Each phase includes all earlier ones."""

    ZERO = "0"
    B = "b"
    C = "c"
    F6 = "f6"
    E = "e"
    D = "d"
    D2 = "d2"
    W = "w"
    F = "f"
    G = "g"

    @property
    def position(self) -> int:
        """Return the phase's zero-based position in execution order."""
        return list(Phase).index(self)

    def has_reached(self, other: Phase) -> bool:
        """Return whether this phase is `other` or a later one."""
        return self.position >= other.position

    @classmethod
    def from_name(cls, text: str) -> Phase:
        """Return the phase with this name, ignoring case, or raise ValueError."""
        try:
            return cls(text.strip().lower())
        except ValueError:
            names = " ".join(phase.value for phase in cls)
            raise ValueError(f"no phase `{text}`; the phases are {names}") from None
