"""Hides the values of variables such as `MASTER_KEY`, which programs repeat in their errors.

These endings are not in the list of names that mean a secret, because a label or a taint has a
`key` too. They count only after an underscore, so an option such as `--ssh-key=PATH` is kept.
"""

import re
from typing import Final

from rke2_acceptance.records.applylog.redaction.rules import Rule, starts_like_sentence
from rke2_acceptance.records.applylog.redaction.secret_names import QUOTE_PATTERN, REDACTED_MARKER

_ENDING: Final = r"_(?:KEY(?:_BASE)?|PAT|AUTH)\d{0,3}"
_KEYWORDS: Final = ("key", "pat", "auth")
_NO_SECRET: Final = (
    rf"(?:{re.escape(REDACTED_MARKER)}|(?i:true|false|null|none)(?![^\s,;)}}\]\"'\\]))"
)
_UNQUOTED_PART: Final = r"(?>[^\s\"'\\]|\\++(?![\"']))++"
_VALUE: Final = (
    rf"(?:(?P<quote>{QUOTE_PATTERN})(?![\s,;)}}\]]|{_NO_SECRET}|(?P=quote))"
    r"(?:[^\n]{1,4096}?(?<!\\)(?=(?P=quote))|[^\n]++)"
    # A generated key can have any punctuation, so only a space or a closing quote ends it.
    rf"|(?!{_NO_SECRET})(?P<word>(?>(?i:basic|bearer|token) )?+(?!{_NO_SECRET})"
    rf"{_UNQUOTED_PART}(?>{QUOTE_PATTERN}(?=\w){_UNQUOTED_PART})*+))"
)
# A variable such as `COMPOSER_AUTH` holds a JSON object, which has quotes and spaces of its own.
_JSON_OBJECT: Final = rf"(?:{QUOTE_PATTERN})?\{{ ?{QUOTE_PATTERN}(?:[^\n]*\}}|[^\n]*+)"


def _hide_value(match: re.Match[str]) -> str:
    """Return the variable's name with the marker in place of its value."""
    return f"{match[1]}{match['quote'] or ''}{REDACTED_MARKER}"


def _continues_error(match: re.Match[str]) -> bool:
    """Return whether the colon is followed by a reason, as in `MASTER_KEY: no such file`."""
    return bool(match["word"]) and starts_like_sentence(match["word"])


VARIABLE_RULES: Final = (
    Rule(
        re.compile(rf"((?i:{_ENDING})(?:=| = )){_JSON_OBJECT}"),
        lambda match: f"{match[1]}{REDACTED_MARKER}",
        _KEYWORDS,
    ),
    # `=>` belongs to the next rule, and `{{` begins a template.
    Rule(re.compile(rf"((?i:{_ENDING})(?:=| = ))(?!>|\{{\{{){_VALUE}"), _hide_value, _KEYWORDS),
    # In YAML and JSON, only capital letters show that the name is a variable's.
    Rule(
        re.compile(rf"({_ENDING}(?:{QUOTE_PATTERN})?(?::|=>) ?)(?![=~>|{{]){_VALUE}"),
        _hide_value,
        _KEYWORDS,
        _continues_error,
    ),
)
