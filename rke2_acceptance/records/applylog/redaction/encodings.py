"""Lists the forms that a secret takes when programs encode or quote it."""

import base64
import html
import json
import re
import urllib.parse
from typing import Final

MIN_SECRET_LENGTH: Final = 8  # Shorter secrets would also match ordinary words in the evidence.

_GO_JSON_ESCAPES: Final = {ord(char): f"\\u{ord(char):04x}" for char in "<>&"}
_UNESCAPED_URL_CHARACTERS: Final = ("", "/", "$&+,;=", "!'()*")
"""What Python, Go and JavaScript leave as it is when they percent-encode a text."""


def list_secret_forms(secret: str) -> set[str]:
    """Return the secret and each long line of it, both plain and encoded."""
    # The BEGIN and END lines of a PEM block are not secret, and are needed to find other blocks.
    rows = [
        row
        for row in secret.splitlines()
        if len(row) >= 3 * MIN_SECRET_LENGTH and row[:5] != "-----"
    ]
    return {form for text in (secret, *rows) for form in (text, *_list_encodings(text))}


def list_password_forms(password: str, user: str) -> set[str]:
    """Return the forms of a password in URLs, in quoted log lines and in HTTP's basic login."""
    forms = set()
    for text in {password, urllib.parse.unquote(password)}:
        raw = _encode(text)
        escaped = {urllib.parse.quote(raw, safe=safe) for safe in _UNESCAPED_URL_CHARACTERS}
        forms |= {text, *_list_encodings(text), *escaped, urllib.parse.quote_plus(raw)}
        forms |= {re.sub("%..", lambda match: match[0].lower(), form) for form in escaped}
        forms.add(html.escape(text))
        if user:
            login = _encode(f"{urllib.parse.unquote(user)}:{text}")
            forms.add(base64.b64encode(login).decode("ascii"))
    return {form for form in forms if len(form) >= MIN_SECRET_LENGTH}


def _encode(text: str) -> bytes:
    """Return the text's bytes, including those that were not valid UTF-8 when it was read."""
    return text.encode("utf-8", "surrogateescape")


def _quote_like_go(text: str) -> str:
    """Return the text as it stands between the quotation marks of Go's `%q`."""
    return json.dumps(text, ensure_ascii=False)[1:-1]


def _list_encodings(secret: str) -> set[str]:
    """Return the secret as it looks in JSON, a repr, Go, a URL, and base64 at each alignment."""
    raw = _encode(secret)
    forms = {json.dumps(secret)[1:-1], urllib.parse.quote(secret, safe="", errors="replace")}
    forms |= {repr(secret)[1:-1], ascii(secret)[1:-1], repr(raw)[2:-1]}
    # Go quotes a value in an error, and its logger quotes the error again.
    quoted = _quote_like_go(secret)
    forms |= {quoted, _quote_like_go(quoted), quoted.translate(_GO_JSON_ESCAPES)}
    for shift in range(3):
        padded = base64.b64encode(b"\0" * shift + raw).decode("ascii")
        first = (shift * 8 + 5) // 6
        last = (shift + len(raw)) * 8 // 6
        forms |= {padded[first:last], padded[first:last].replace("+", "-").replace("/", "_")}
    return {form for form in forms if len(form) >= MIN_SECRET_LENGTH}
