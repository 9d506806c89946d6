"""Keeps a user's gate from comparing with a fact that the log has only as `[redacted]`."""

import json
from collections import UserDict
from collections.abc import Mapping
from typing import Any

from rke2_acceptance.cluster.queries.findings import Finding, Fix
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.random_words import REDACTED_MARKER
from rke2_acceptance.records.applylog.redaction.redact import REDACTOR

_ADVICE = "record a digest of it, under a name that does not mean a secret"


def is_hidden(name: str, value: object) -> bool:
    """Return whether the log has, or will have, a marker in place of any part of the fact."""
    return REDACTED_MARKER in json.dumps(REDACTOR.redact_fields({name: value}))


def describe_hidden(gate_id: str, name: str) -> str:
    """Return the note for a fact that is hidden as it is recorded."""
    return (
        f"{gate_id}: the fact {name!r} looks like a secret, so the log hides it and `fact` cannot "
        f"return it. If a later gate needs it, {_ADVICE}."
    )


def require_whole(key: str, name: str, value: Any) -> Any:
    """Return the value of a gate's fact, or raise `InconclusiveError` if it was hidden."""
    if not is_hidden(name, value):
        return value
    observed = f"the fact {name!r} of {key} was hidden in the log, because it looks like a secret"
    raise InconclusiveError(Finding(observed, hint=Fix(f"{_ADVICE}, and run {key} again")))


def guard_facts(key: str, facts: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the facts of a gate in a form that does not give out a hidden one."""

    class Guarded(UserDict[str, Any]):
        def __getitem__(self, name: str) -> Any:
            return require_whole(key, name, super().__getitem__(name))

    return Guarded(facts) if is_hidden("facts", facts) else facts
