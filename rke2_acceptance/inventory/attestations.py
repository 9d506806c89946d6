"""What a named human states where nothing can be measured."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Attestation:
    """A dated statement of a named human; it is the evidence of an attested gate."""

    gate: str
    text: str
    name: str
    at: str  # UTC, as in 2026-08-30T03:10:00Z

    def to_log_fields(self) -> dict[str, str]:
        """What the log keeps of it."""
        return {"text": self.text, "name": self.name, "at": self.at}
