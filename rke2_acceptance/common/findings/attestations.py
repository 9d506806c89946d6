"""Attestations, which are manual sign-offs for conditions that cannot be measured."""

import re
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


@dataclass(frozen=True, slots=True)
class AttestationRequest:
    """What remains for a person to attest after a gate has measured all that it can.

    Attributes:
        subject: The name that the attestation must quote, such as that of a deleted image.
        scope: Where the subject was. An attestation stands in later runs with the same scope.
        instructions: The lines that tell the person how to check it, and what to state.
        reason: The finding that says why the suite cannot check it.
    """

    subject: str
    scope: str
    instructions: tuple[str, ...]
    reason: str = ""

    def is_quoted_in(self, text: str) -> bool:
        """Return whether the text contains the subject as a whole word."""
        return bool(re.search(rf"(?<![\w-]){re.escape(self.subject)}(?![\w-])", text))

    def to_log_fields(self) -> dict[str, object]:
        """Return the fields that the apply log stores among the gate's facts."""
        return {"subject": self.subject, "scope": self.scope, "instructions": [*self.instructions]}
