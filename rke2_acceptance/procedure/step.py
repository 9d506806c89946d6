"""The steps of a procedure, which the console and the manual call phases."""

from enum import Enum


class Step(Enum):
    """The base of a procedure's steps. A subclass lists them in the order in which they run."""

    _value_: str

    @property
    def marker(self) -> str:
        """Return the pytest marker of this phase's gates, such as `gate_c`."""
        return f"gate_{self.value.lower()}"

    @property
    def position(self) -> int:
        """Return the phase's zero-based position in the execution order."""
        return list(type(self)).index(self)
