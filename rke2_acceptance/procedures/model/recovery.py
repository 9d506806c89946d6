"""The types in which a procedure says how people recover from a failure.

The suite only shows this advice. It never carries any of it out.
"""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Rollback:
    """How to take back what a phase has applied.

    Attributes:
        escalation: The remedies to try in order, of which this rollback is one.
        danger: What the rollback destroys or interrupts.
        steps: What to do, in order.
        afterwards: Which gates to run afterwards.
    """

    escalation: tuple[str, ...]
    danger: str
    steps: tuple[str, ...]
    afterwards: str

    @property
    def rows(self) -> dict[str, list[str]]:
        """Return the lines under each label. The danger is read before the commands."""
        return {
            "escalation": _number(self.escalation),
            "danger": [self.danger],
            "rollback": list(self.steps),
            "afterwards": [self.afterwards],
        }


@dataclass(frozen=True, slots=True)
class FreezeAdvice:
    """What must not be done after a restore has stopped halfway, and how to recover from it."""

    danger: str
    prohibitions: tuple[str, ...]
    options: tuple[str, ...]

    @property
    def rows(self) -> dict[str, list[str]]:
        """Return the lines under each label."""
        return {
            "danger": [self.danger, "; ".join(self.prohibitions)],
            "now": ["call the lead and give them the report; only the lead may choose an option"],
            "options": _number(self.options),
        }


def _number(lines: tuple[str, ...]) -> list[str]:
    """Return the lines as a numbered list."""
    return [f"{number}. {line}" for number, line in enumerate(lines, start=1)]
