"""Learns the secrets in what a test has read from a host, so that they stay hidden for the run.

Redaction finds `token: VALUE` in a file by its name. A failed assertion shows the value alone.
"""

import base64
import json
import re
from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from rke2_acceptance.common.messages.plain_values import is_plain_text, list_generated_words
from rke2_acceptance.records.applylog.redaction.encodings import MIN_SECRET_LENGTH
from rke2_acceptance.records.applylog.redaction.redact import REDACTOR, Redactor
from rke2_acceptance.records.applylog.redaction.secret_names import REDACTED_MARKER
from rke2_acceptance.records.applylog.redaction.suite_text import is_suite_word

_MAX_REPLY_LENGTH: Final = 512 * 1024
"""Redaction takes seconds per megabyte, and the evidence keeps no more than this either."""
_MAX_VALUE_LENGTH: Final = 4096
_MAX_TOKEN_LENGTH: Final = 256
_MAX_WORD_LENGTH: Final = 12
_MAX_SECRET_FILE_LINES: Final = 5
_QUOTES: Final = "\"' \t\r\n"
_CERTIFICATE: Final = re.compile(r"-----BEGIN CERTIFICATE-----[^-]*+")
_KEY_BODY: Final = re.compile(r"-----BEGIN [A-Z0-9 ]++-----([^-]*+)")
_AUTHORITY_DIGEST: Final = re.compile(r"(?:K10)?[0-9a-f]{64}::(?:[\w-]{1,32}:)?")
"""Matches the beginning of a join token. The digest of the CA is evidence, and not a secret."""
_COMMENT: Final = re.compile(r"\s#.*")
_SETTING_NAME: Final = re.compile(r"\A[ \t-]*+[\w.-]++: +")


def learn_from_reply(text: str, is_secret: bool, redactor: Redactor = REDACTOR) -> None:
    """Register what redaction removes from a host's output, or all of it if that is secret."""
    if len(text) < MIN_SECRET_LENGTH:
        return
    text = _CERTIFICATE.sub("", text[:_MAX_REPLY_LENGTH])
    # A key is long, so only its lines are registered, and not every piece of it.
    for body in _KEY_BODY.findall(text):
        redactor.add_secret(body)
    text = _KEY_BODY.sub("", text)
    values = set(_find_removed_texts(text, redactor.redact_text(text)))
    if is_secret:
        lines = [_SETTING_NAME.sub("", line).strip() for line in text.splitlines()]
        # Many lines of several words are a log or a table in which the command searched for a name.
        is_short = len(lines) <= _MAX_SECRET_FILE_LINES
        values.update(line for line in lines if is_short or " " not in line)
    for value in values:
        for form in _list_parsed_forms(value):
            _register(form, redactor)


def _find_removed_texts(text: str, redacted: str) -> Iterator[str]:
    """Yield each line of the text that the markers in its redacted form stand for."""
    first, *others = redacted.split(REDACTED_MARKER)
    position = len(first)
    for index, segment in enumerate(others, start=1):
        # Some rules add a quotation mark or change the indentation around a marker.
        lines = [line.strip(_QUOTES) for line in segment.splitlines() if line.strip(_QUOTES)]
        if not lines and index < len(others):
            continue
        end = text.find(lines[0], position) if lines else len(text)
        if end < 0:
            end = text.find("\n", position) % (len(text) + 1)
        yield from text[position:end].splitlines()
        position = end
        for line in lines:
            found = text.find(line, position)
            if found >= 0:
                position = found + len(line)


def _list_parsed_forms(value: str) -> set[str]:
    """Return what a test can get from a value by parsing it as YAML, JSON, a token or base64."""
    value = _AUTHORITY_DIGEST.sub("", value).strip(_QUOTES)
    if len(value) > _MAX_VALUE_LENGTH:
        return set()
    forms = {value, _COMMENT.sub("", value).strip(_QUOTES), value.replace("''", "'")}
    with suppress(ValueError):
        forms.add(json.loads(f'"{value}"'))
    with suppress(ValueError):
        forms.add(base64.b64decode(value, validate=True).decode().strip())
    return {form for form in forms if form.isprintable()}


def _register(value: str, redactor: Redactor) -> None:
    """Register a value unless it is ordinary, and the pieces of the words that look generated."""
    if len(value) < MIN_SECRET_LENGTH or _is_ordinary(value):
        return
    redactor.add_secret(value)
    if len(value) > _MAX_TOKEN_LENGTH:
        # An encoded key has dozens of such words, and each one makes redaction slower.
        return
    # The other words may also be part of a node's or a snapshot's name, which must stay readable.
    for word in list_generated_words(value):
        if len(word) >= MIN_SECRET_LENGTH:
            redactor.add_password(word)


def _is_ordinary(value: str) -> bool:
    """Return whether the value is one word, a path, or a name such as `rke2-serving`."""
    if not is_plain_text(value):
        return False
    if value.startswith("/") or (value.isalpha() and len(value) <= _MAX_WORD_LENGTH):
        return True
    is_name = re.fullmatch(r"(?:[a-z]+\d?(?:[ ./-]|\Z))+", value) is not None
    return is_name and all(map(is_suite_word, re.findall("[a-z]+", value)))
