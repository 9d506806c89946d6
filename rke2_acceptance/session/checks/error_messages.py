"""What an exception in an operator's own check says: his file and line, and no traceback."""

from __future__ import annotations

import json
import os
import sys
import traceback
from typing import Final

import pytest

from rke2_acceptance.applylog.redaction.redact import redact
from rke2_acceptance.inventory.verdicts import INTERNAL_PACKAGES
from rke2_acceptance.queries.findings import Finding
from rke2_acceptance.session.output.sanitize import sanitize_output

_MAX_LINE_LENGTH: Final = 300


def format_custom_check_error(error: BaseException) -> str:
    """What was seen, and where; redacted before it is cut."""
    frames = [
        (frame, line)
        for frame, line in traceback.walk_tb(error.__traceback__)
        if frame.f_globals.get("__name__", "").partition(".")[0]
        not in INTERNAL_PACKAGES | sys.stdlib_module_names
    ]
    lines = sanitize_output(_describe_error(error)).splitlines()
    # pytest's diff repeats both sides in pieces, which redaction may not know.
    kept = [line for line in lines if line and not line.startswith("  ")]
    # Of what the values were made, a whole object says nothing and may hold an environment.
    kept = [
        e for e in kept if not e.startswith(" +") or (len(e) <= _MAX_LINE_LENGTH and "<" not in e)
    ]
    said = [
        line if len(line) <= _MAX_LINE_LENGTH else f"{line[:_MAX_LINE_LENGTH]}…"
        for line in kept[:12]
    ]
    if frames:
        (last,) = traceback.StackSummary.extract(iter(frames[-1:]))
        if said and said[0] in {"assert False", "assert not True"}:
            said[0] = f"not true: {redact(last.line or '').rpartition('assert ')[2]}"
        said.append(f"at {os.path.relpath(last.filename)}:{last.lineno}: {last.line}")
    return Finding("".join(said[:1]), details=said[1:])


def _describe_error(error: BaseException) -> str:
    if isinstance(error, pytest.PytestReturnNotNoneWarning):
        return "the test returned a value, which decides nothing: write `assert` for `return`"
    if isinstance(error, pytest.FixtureLookupError):
        return f"there is no fixture {error.argname!r}; --fixtures lists them"
    if isinstance(error, AssertionError | pytest.fail.Exception):
        return str(error) or "the assertion is false"
    if type(error).__module__.startswith("kubernetes.") and "status" in vars(error):
        try:
            why = json.loads(vars(error)["body"])["message"]
        except (ValueError, TypeError, KeyError):
            why = vars(error).get("reason")
        return f"the Kubernetes API answered {vars(error)['status']}: {why}"
    return f"the test raised {type(error).__name__}: {error}"
