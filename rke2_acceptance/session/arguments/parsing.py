"""Parses the free text in options. Ambiguous input is rejected with exit status 4."""

import argparse
import re
from collections.abc import Container
from typing import Final

import pytest

from rke2_acceptance.common.messages.text import find_similar
from rke2_acceptance.procedures.gates import list_gates
lazy from rke2_acceptance.records.applylog.escaping import escape_invisible, to_single_line
lazy from rke2_acceptance.records.applylog.redaction.redact import redact
lazy from rke2_acceptance.session.arguments.statements import mask_statement

MAX_TEXT_LENGTH: Final = 1_000
"""The limit in characters. An attestation should refer to a document, not repeat it."""

_URL_PREFIX: Final = re.compile(r"[<(\"']?(?:[a-z][a-z0-9+.-]*://|www\.|mailto:)", re.IGNORECASE)
_COLON_IN_A_REFERENCE: Final = re.compile(
    # The first colon belongs to a URL, a Windows path or a time of day.
    r"[^:]*[a-z0-9]://|(?:[^:]* )?[a-z]:\\|(?:[^:]*(?: |\dT))?\d{1,2}:\d\d(?!\d)",
    re.IGNORECASE,
)


def clean_option_text(value: str, option_name: str) -> str:
    """Return the text as one line that is safe to log, or raise `UsageError`.

    The error message shows rejected text only in redacted and escaped form.
    """
    text = " ".join(value.split())
    prefix = f'{option_name}: "{to_single_line(redact(text))[:80]}"'
    if any("\udc80" <= character <= "\udcff" for character in text):
        raise pytest.UsageError(
            f"{prefix} is not valid UTF-8. Switch your terminal to UTF-8, or set PYTHONUTF8=0 "
            "and a locale with its encoding."
        )
    if escape_invisible(text) != text:
        raise pytest.UsageError(f"{prefix} contains invisible characters. Type it again.")
    if redact(text) != text:
        raise pytest.UsageError(
            f"{prefix} contains what looks like a secret. Leave it out, and treat it as exposed."
        )
    if len(text) > MAX_TEXT_LENGTH:
        raise pytest.UsageError(
            f"{option_name}: {len(text):,} characters, but the limit is {MAX_TEXT_LENGTH:,}. "
            "Refer to the document instead of quoting it."
        )
    return text


def parse_required_text(value: str, option_name: str) -> str:
    """Return the cleaned text, or raise `UsageError` if it has no letter or digit."""
    text = clean_option_text(value, option_name)
    if not any(char.isalnum() for char in text):
        raise pytest.UsageError(
            f'{option_name}: "{text}" has no letter or digit; write it in words'
        )
    return text


def parse_masked_text(value: str, option_name: str) -> str:
    """Return a required text masked like a note, because the log keeps a reason for ever too."""
    return mask_statement(parse_required_text(value, option_name))


def require_person_name(text: str, option_name: str, *, has_colon: bool) -> None:
    """Refuse a text that has a reference where a person's name belongs.

    With `has_colon`, the text has the form `NAME: words` and is split at its first colon.
    """
    if _URL_PREFIX.match(text.strip()) or (has_colon and _COLON_IN_A_REFERENCE.match(text.strip())):
        form = "a person's name and a colon" if has_colon else "a person's name"
        raise pytest.UsageError(
            f'{option_name}: the name is missing in "{text.strip()[:80]}". Start with {form}, '
            "because the log records permanently who said this."
        )


def reject_placeholder(text: str, option_name: str, placeholders: Container[str]) -> None:
    """Raise `UsageError` if the text is one of these placeholders, which are lowercase."""
    if text.strip(" <>\"'.${}").casefold() in placeholders:
        raise pytest.UsageError(
            f'{option_name}: "{text}" is a placeholder. Replace it, because the log records '
            "permanently who said what."
        )


def normalize_name_options(option: argparse.Namespace) -> None:
    """Validate the options that put a person's name in the log, and clean them in place.

    Only a rehearsal or a plan accepts the placeholder `NAME`, with which commands are printed.
    """
    for name in ("operator", "authorize", "clear_latch", "release_lock"):
        if value := getattr(option, name):
            has_reason = name in {"clear_latch", "release_lock"}
            parse = parse_masked_text if has_reason else parse_required_text
            text = parse(value, format_option_name(name))
            require_person_name(text, format_option_name(name), has_colon=has_reason)
            # Validate both parts of `NAME: reason`. The command itself requires that both exist.
            for part in filter(None, text.split(":", 1)):
                parse_required_text(part, format_option_name(name))
            if not (option.lab or option.plan):
                reject_placeholder(text.partition(":")[0], format_option_name(name), {"name"})
            setattr(option, name, text)


def format_option_name(dest: str) -> str:
    """Return the option for an argparse destination, such as `--clear-latch` for `clear_latch`."""
    return f"--{dest.replace('_', '-')}"


def parse_gate_ids(values: list[str], option_name: str) -> list[str]:
    """Return the gate ids in comma-separated values such as `C.1,F6-2`, in the given order.

    Raises:
        pytest.UsageError: There is no id, or one is unknown. The message suggests the closest.
    """
    ids = [part.strip() for value in values for part in value.split(",") if part.strip()]
    if values and not ids:
        raise pytest.UsageError(f"{option_name} names no gate")
    known_ids = [gate.id for gate in list_gates()]
    for gate_id in ids:
        if gate_id not in known_ids:
            similar = find_similar(gate_id.partition("[")[0], known_ids)
            hint = f"; did you mean {similar}?" if similar else ""
            raise pytest.UsageError(f"{option_name}: there is no gate {gate_id}{hint}")
    return ids
