"""What a human types into an option: it is read as it was meant, or refused (exit 4)."""

from __future__ import annotations

import difflib
import re
from typing import TYPE_CHECKING, Final

import pytest

from rke2_acceptance.gates import GATES

if TYPE_CHECKING:
    import argparse

MAX_TEXT_LENGTH: Final = 1_000
"""Characters: a statement says where something is written down, it does not repeat it."""

_URL_PREFIX: Final = re.compile(r"[<(\"']?(?:[a-z][a-z0-9+.-]*://|www\.|mailto:)", re.IGNORECASE)
_COLON_IN_A_REFERENCE: Final = re.compile(
    # The first colon belongs to a URL, a Windows path or a time of day.
    r"[^:]*[a-z0-9]://|(?:[^:]* )?[a-z]:\\|(?:[^:]*(?: |\dT))?\d{1,2}:\d\d(?!\d)",
    re.IGNORECASE,
)


def clean_option_text(value: str, option_name: str) -> str:
    """The words on one line, fit for the log. What is refused is not repeated as it was given."""
    from rke2_acceptance.applylog.escaping import escape_invisible, to_single_line
    from rke2_acceptance.applylog.redaction.redact import redact

    words = " ".join(value.split())
    shown = f'{option_name}: "{to_single_line(redact(words))[:80]}"'
    if escape_invisible(words) != words:
        raise pytest.UsageError(f"{shown} has characters that cannot be seen. Type it again.")
    if redact(words) != words:
        raise pytest.UsageError(
            f"{shown} holds what looks like a secret. Leave it out, and treat it as exposed."
        )
    if len(words) > MAX_TEXT_LENGTH:
        raise pytest.UsageError(
            f"{option_name}: {len(words):,} characters, at most {MAX_TEXT_LENGTH:,}. Say "
            f"where it is written."
        )
    return words


def parse_required_text(value: str, option_name: str) -> str:
    """The words on one line, and there are some."""
    words = clean_option_text(value, option_name)
    if not any(char.isalnum() for char in words):
        raise pytest.UsageError(
            f'{option_name}: "{words}" has no letter or digit; write it in words'
        )
    return words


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


def normalize_name_options(option: argparse.Namespace) -> None:
    """Whoever is named in the log can be read there, and on one line."""
    for name in ("operator", "authorize", "clear_latch", "release_lock"):
        if given := getattr(option, name):
            words = parse_required_text(given, format_option_name(name))
            require_person_name(
                words, format_option_name(name), has_colon=name in {"clear_latch", "release_lock"}
            )
            # Of `NAME: reason` each; whether both are there is the switch's own affair.
            for part in filter(None, words.split(":", 1)):
                parse_required_text(part, format_option_name(name))
            setattr(option, name, words)


def format_option_name(dest: str) -> str:
    """`--clear-latch` of `clear_latch`."""
    return f"--{dest.replace('_', '-')}"


def parse_gate_ids(values: list[str], option_name: str) -> list[str]:
    """The ids in `--gate=C.1,F6-2`, as given; an unknown one is refused with the nearest."""
    ids = [part.strip() for value in values for part in value.split(",") if part.strip()]
    if values and not ids:
        raise pytest.UsageError(f"{option_name} names no gate")
    known = {gate.id.casefold(): gate.id for gate in GATES}
    for given in ids:
        if given not in known.values():
            near = difflib.get_close_matches(given.partition("[")[0].casefold(), known, n=1)
            hint = f"; did you mean {known[near[0]]}?" if near else ""
            raise pytest.UsageError(f"{option_name}: there is no gate {given}{hint}")
    return ids
