"""Recognizes a token that was saved inside something else, such as YAML or base64.

Any text can be a password, so this is asked only about a token that does not fit. The token is not
unwrapped for use, because a restore hands the file to the servers as it is.
"""

from __future__ import annotations

import base64
import re
from contextlib import suppress
from typing import Final

from rke2_acceptance.cluster.queries.secrets import register_secret

_FORMS: Final = {
    r"(?m)^kind: *Secret\b|\"kind\": *\"Secret\"": (
        "a Kubernetes Secret",
        "Decode the token's value with `base64 -d`, and save only that.",
    ),
    r"(?im)^\s*(?:export +|Environment=\"?)?\w*token\w* *=": (
        "an assignment of a variable, as in an environment file",
        "Save only the value after the equals sign, without quotes.",
    ),
    r"(?s)\A\{\s*\".*\}\Z": ("JSON", "Save only the token's value, without quotes."),
    r"(?m)^\s*[\w.-]+:\s|\Atoken:": (
        "YAML",
        "Save only the token's value, without its key and without quotes.",
    ),
    r"(?s)\A([\"']).*\1\Z": ("a value in quotes", "Save the token without the quotes."),
}
_MIN_DECODED_LENGTH: Final = 8


def recognize_form(text: str) -> tuple[str, str] | None:
    """Return what the text looks like and what to do about it, or None for a bare token."""
    for pattern, form in _FORMS.items():
        if re.search(pattern, text):
            return form
    with suppress(ValueError):
        # Random passwords are often valid base64 too, but they do not decode to text.
        decoded = base64.b64decode("".join(text.split()), validate=True).decode("ascii").strip()
        if decoded.isprintable() and len(decoded) >= _MIN_DECODED_LENGTH:
            register_secret(decoded)
            return "base64", "Decode it with `base64 -d` into a private file, and name that."
    if "\n" in text:
        return "several lines of text", "Save only the line that has the token."
    return None
