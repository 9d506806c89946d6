"""Masks text that someone else has worded, such as a log line, before it is shown or stored."""

import re
from typing import Final

from rke2_acceptance.common.messages.random_words import (
    REDACTED_MARKER,
    hide_noted_words,
    hide_random_words,
    list_passwords,
    note_random_words,
)
from rke2_acceptance.common.messages.text import redact_start

_URL: Final = re.compile(
    r"""(?P<origin>://[^\s/?#"'`<>\\]++)"""
    # The paths of Kubernetes and RKE2 have no keys, and they say which request has failed.
    r"(?!/apis/[a-z0-9.-]++/v\d|/api/v1/(?:namespaces|nodes|pods|services|endpoints|configmaps)\b"
    r"|/(?:v1-rke2/|(?:readyz|livez|healthz|cacerts)(?![\w/-])))"
    # Punctuation at the end belongs to the sentence.
    r"""(?P<rest>[/?#][^\s"'`<>\\]*[^\s"'`<>\\.,:;)])"""
)
_QUERY: Final = re.compile(r'(?<=\w\?)[\w-]+=[^\s"]+')
"""Matches the query of a path, which may be signed."""
_LONG_HEX: Final = re.compile(r"[0-9a-f]{24,}")
_COMMIT_LENGTH: Final = 40
_KEY_IN_PATH: Final = re.compile(
    r"[?=]|\d{12}|(?<![A-Za-z0-9])(?=[A-Za-z]*+\d)(?=\d*+[A-Za-z])[A-Za-z0-9]{8}"
)

_noted_urls: set[str] = set()
_noted_hex: set[str] = set()
_noted_passwords: set[str] = set()


def mask_quote(text: str) -> str:
    """Return the text redacted, without generated words, digests and the paths of URLs."""
    # The mask could leave a part of a secret that redaction no longer recognizes.
    text = _QUERY.sub("…", _URL.sub(_end_after_host, redact_start(text, len(text))))
    return hide_random_words(_LONG_HEX.sub("…", text))


def mask_reference(text: str) -> str:
    """Mask a person's words like a quote, but keep what they refer to.

    That is a commit, a digest after `sha256:`, and a URL whose path has only words and numbers.
    """

    def mask_hex(word: re.Match[str]) -> str:
        is_digest = word.string.endswith("sha256:", 0, word.start())
        return word[0] if is_digest or len(word[0]) == _COMMIT_LENGTH else "…"

    text = _URL.sub(lambda url: _end_after_host(url) if _may_have_key(url) else url[0], text)
    return hide_random_words(_LONG_HEX.sub(mask_hex, _QUERY.sub("…", text)))


def note_urls(text: str) -> None:
    """Remember the URLs of a log line or a message."""
    _noted_urls.update(url[0] for url in _URL.finditer(text))


def note_keys(*texts: str) -> None:
    """Have every output hide what may be a key in these texts, which a user has written.

    The texts themselves stay whole, because a host runs them or an acceptance compares them.
    """
    for text in texts:
        note_random_words(text)
        _noted_passwords.update(list_passwords(text))
        _noted_hex.update(_LONG_HEX.findall(text))
        _noted_urls.update(url[0] for url in _URL.finditer(text) if _may_have_key(url))


def hide_noted(text: str) -> str:
    """Return the text without the noted URLs, hexadecimal keys and generated words."""
    for password in sorted(_noted_passwords, key=len, reverse=True):
        text = text.replace(password, REDACTED_MARKER)
    text = _hide_noted_urls(text)
    if _noted_hex:
        text = _LONG_HEX.sub(lambda key: REDACTED_MARKER if key[0] in _noted_hex else key[0], text)
    return hide_noted_words(text)


def _hide_noted_urls(text: str) -> str:
    """End each noted URL after its host if it is in quotation marks, or may have a key.

    Others stay, because a message may repeat a repository that the suite's advice needs too.
    """

    def hide(url: re.Match[str]) -> str:
        is_quoted = url.string.startswith(('"', '\\"'), url.end())
        is_hidden = url[0] in _noted_urls and (is_quoted or _may_have_key(url))
        # An ellipsis would say that a finding was shortened, and such a one cannot be accepted.
        return f"{url['origin']}/{REDACTED_MARKER}" if is_hidden else url[0]

    return _URL.sub(hide, text) if _noted_urls else text


def _end_after_host(url: re.Match[str]) -> str:
    """Return the URL with an ellipsis in place of its path and its query."""
    return f"{url['origin']}/…"


def _may_have_key(url: re.Match[str]) -> bool:
    """Return whether more than words and short numbers follow the URL's host."""
    return bool(_KEY_IN_PATH.search(url["rest"])) or hide_random_words(url["rest"]) != url["rest"]
