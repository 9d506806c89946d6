"""Attestations, which are manual sign-offs for conditions that cannot be measured."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Attestation:
    """A dated sign-off by a named person. It is the evidence of an attested gate."""

    gate: str
    text: str
    name: str
    at: str  # UTC, as in 2026-08-30T03:10:00Z

    def to_log_fields(self) -> dict[str, str]:
        """Return the fields that the apply log stores for this attestation."""
        return {"text": self.text, "name": self.name, "at": self.at}
