"""Hides the passwords in URLs and database connection strings (DSNs).

A URL is usually quoted in a log because it could not be parsed, and the usual reason is a password
with a character that should have been escaped. No character can therefore be trusted to end the
password, and everything from the colon after the user name to the last `@` is hidden.

The passwords in RKE2's settings, in the proxy variables of its unit and of the workstation, and in
`registries.yaml` are also remembered once the run has read them. Tokens and passwords of more than
256 characters are not matched in pieces. A password that the run has not read is missed if:

- A message repeats it, or a piece of it, outside a URL and the known parse errors, as in
  `lookup PIECE: no such host`.
- It has a line break, `","` or a closing HTML tag, more than five words, or a space after a colon
  or after something that looks like `@host.name`. Without a scheme, spaces are recognized only
  before `@tcp(` and `@unix(`.
- The user name has a slash.
- The URL was cut before its `@`, and the password starts like a port, as `1234/…` does, or with a
  slash.
- The login looks like an address, as `a.b.c:1234/x@host` does. Without a scheme, port or database,
  it can also look like an e-mail address or a remote path, as `ada:hunter@host` does.
"""

import re
from typing import Final

from rke2_acceptance.records.applylog.redaction.secret_names import QUOTE_PATTERN, REDACTED_MARKER
from rke2_acceptance.records.applylog.redaction.suite_text import is_suite_phrase

_SCHEME: Final = r"[A-Za-z][A-Za-z0-9+.-]{0,31}+"
_SLASHES: Final = r"(?:\\{0,7}/){2}"  # JSON may escape slashes.
_USER: Final = r"(?:\[redacted\]|[^\s/:\"<>\[]{0,256}+)"
_HOST_AND_PORT: Final = (
    r"(?:localhost|[\w-]{1,63}+(?>\.[\w-]{1,63}+){2,16}+):\d{2,5}+(?=[/?\s\"'`\\,;:.)]|\Z)"
)
"""Matches what is surely an address. In contrast, `first.last:1234` may be a login."""

_LOGIN_START: Final = re.compile(rf":{_SLASHES}(?!{_HOST_AND_PORT})(?P<user>{_USER}):")
_URL_END: Final = re.compile(
    # Besides white space, the next JSON value, an HTML tag or the next URL in a list ends a URL.
    r"\s|\\{0,7}\"[\]}]{0,8},[\[{]{0,8}\\{0,7}\"|</[a-z]{1,10}>"
    rf"|[,;](?:\w{{1,64}}=)?{_SCHEME}://|\Z"
)
_LAST_AT_SIGN: Final = re.compile(r"(?s:.*)@(?!sha(?:256|384|512):)")
"""Matches up to the last `@` that does not introduce the digest of an image."""

_PORT: Final = re.compile(r"\d{1,5}+(?:[/?#\\\"'`,;)\]>&|…]|[:.]*+\Z)")
_PLACEHOLDER: Final = re.compile(r"(?:PORT|port|<port>|\$?\{\w*\}|\$[A-Z_]+|%[sdv])(?![\w@])")
_IP_ADDRESS: Final = re.compile(r"[\d.]{7,15}:|[0-9a-f]{0,4}(?::[0-9a-f]{0,4}){2,8}(?!\w)")
_IMAGE_SCHEMES: Final = ("docker", "docker-pullable", "containerd", "oci")
_HOST: Final = re.compile(
    r"(?:[\w-]++(?>\.[\w-]++)++(?::\d++)?|[\w-]++:\d++|\[[0-9a-fA-F:.]++\](?::\d++)?)"
    r"(?:[/?,\\\"'`]|[:.;)]*+\Z)|(?:tcp[46]?|unix)\("
)
_CLOSING_CHARACTERS: Final = "\\\"'`:,;"
_MORE_PASSWORD_WORDS: Final = re.compile(
    r"(?:[ \t]{1,4}(?![^\s:]{0,32}://)[^\s@]{1,64}+){1,4}?(?=@)"
)

_PARSED_URL: Final = re.compile(
    rf"(?P<start>parse (?P<q>{QUOTE_PATTERN}|`)(?>{_SCHEME}:{_SLASHES})?+"
    rf"(?!{_HOST_AND_PORT}){_USER}:)(?P<rest>[^\n]{{1,512}}?)"
    r"(?=(?P=q): (?:invalid|first path|net/url|missing|failed to parse))"
)

_WORD_WITH_AT_SIGN: Final = re.compile(r"(?<!\S)[^\s@]*+@\S*+")
_DSN_USER_END: Final = re.compile(r"(?<![^\w$=])(?<!mailto):(?!(?<=mysql:)//)")
_DSN_NETWORK: Final = re.compile(r"(?:tcp[46]?|unix)?\([\w./\[:-]")
_DSN_HOST: Final = re.compile(
    r"(?!v\d[\d.]*+(?![a-z]))\w[\w.-]*+(?P<port>:\d)?|\[[0-9a-fA-F:.]++\]|/\w"
)
_NOT_DSN_PASSWORD: Final = re.compile(r"\d{1,5},|//|.*://")
"""Matches the rest of a list of SSH hops, or of a URL."""
_PATH_OR_TIME: Final = re.compile(r":?/[\w.-]*+/|\d\d:\d\d")
_MAILBOX: Final = re.compile(r"(?>[A-Za-z][a-z]*+[._+:-]?)++")
"""Matches the start of an e-mail address, as in Kubernetes' user name `oidc:ada@example.com`."""
_EARLIER_PASSWORD_WORDS: Final = re.compile(
    r"(?<=\w:)(?!//)(?:[^\s:]{1,64}+ {1,4}){1,4}[^\s:]{0,64}(?=@(?:tcp[46]?|unix)\()"
)


def hide_url_passwords(text: str) -> str:
    """Return the text without the passwords in its URLs and DSNs."""
    if "parse " in text:
        text = _PARSED_URL.sub(_hide_unparsable_url, text)
    text = _hide_passwords_after_schemes(text)
    if "@" in text:
        text = _WORD_WITH_AT_SIGN.sub(_hide_dsn_passwords, text)
    if "@tcp" in text or "@unix(" in text:
        text = _EARLIER_PASSWORD_WORDS.sub(REDACTED_MARKER, text)
    return text


def _hide_unparsable_url(match: re.Match[str]) -> str:
    """Hide the password in a URL that Go could not parse, and which it quotes only up to a `#`."""
    _, at_sign, host = match["rest"].rpartition("@")
    if at_sign and _HOST.match(host):
        return f"{match['start']}{REDACTED_MARKER}@{host}"
    return match["start"] + REDACTED_MARKER


def _hide_passwords_after_schemes(text: str) -> str:
    """Hide the password in each `scheme://user:password@host`, even if the URL has been cut."""
    parts = []
    copied = 0
    position = 0
    while login := _LOGIN_START.search(text, position):
        url_end = _find_url_end(text, login.end())
        password_end = _find_password_end(login, url_end)
        position = max(url_end, password_end)
        if password_end > login.end() and not is_suite_phrase(text[login.start() : password_end]):
            parts += [text[copied : login.end()], REDACTED_MARKER]
            copied = password_end
    return "".join(parts) + text[copied:]


def _find_url_end(text: str, position: int) -> int:
    """Return where the URL that includes this position ends."""
    end = _URL_END.search(text, position)
    return end.start() if end else len(text)


def _find_password_end(login: re.Match[str], url_end: int) -> int:
    """Return where the password ends that follows a user name, or its start if there is none."""
    text = login.string
    start = login.end()
    last_at_sign = _LAST_AT_SIGN.match(text, start, url_end)
    if last_at_sign:
        end = last_at_sign.end() - 1
        if _HOST.match(text, end + 1, url_end):
            return end
    elif _is_address(login, url_end):
        return start
    else:
        end = start + len(text[start:url_end].rstrip(_CLOSING_CHARACTERS))
    # No host has been seen so far, so the password may go on after a space.
    is_open = url_end > start and not text.endswith((":", '",', "',"), start, url_end)
    if is_open and (more := _MORE_PASSWORD_WORDS.match(text, url_end)):
        last_at_sign = _LAST_AT_SIGN.match(text, more.end(), _find_url_end(text, more.end()))
        return last_at_sign.end() - 1 if last_at_sign else end
    return end


def _is_address(login: re.Match[str], url_end: int) -> bool:
    """Return whether a URL without an `@` has an address, and not a login that has been cut."""
    text = login.string
    return bool(
        _PORT.match(text, login.end(), url_end)
        or _PLACEHOLDER.match(text, login.end(), url_end)
        or _IP_ADDRESS.match(text, login.start("user"), url_end)
        or text.startswith("/", login.end())
        or text.endswith(_IMAGE_SCHEMES, 0, login.start())
    )


def _hide_dsn_passwords(match: re.Match[str]) -> str:
    """Hide the passwords in a word that has `user:password@host` without a scheme."""
    word = match[0]
    parts = []
    start = 0
    while start < len(word):
        end = _find_url_end(word, start + 1)
        parts.append(_hide_dsn_password(word[start:end]))
        start = end
    return "".join(parts)


def _hide_dsn_password(dsn: str) -> str:
    """Return one DSN without its password, or the text unchanged if it is something else."""
    last_at_sign = _LAST_AT_SIGN.match(dsn)
    colon = _DSN_USER_END.search(dsn, 0, last_at_sign.end()) if last_at_sign else None
    if last_at_sign is None or colon is None:
        return dsn
    password = dsn[colon.end() : last_at_sign.end() - 1]
    location = dsn[last_at_sign.end() :]
    if not _is_dsn(password, location) or is_suite_phrase(dsn):
        return dsn
    return f"{dsn[: colon.end()]}{REDACTED_MARKER}@{location}"


def _is_dsn(password: str, location: str) -> bool:
    """Return whether the texts on both sides of an `@` are a password and an address."""
    if not password or password.endswith(f":{REDACTED_MARKER}"):
        return False
    if _DSN_NETWORK.match(location):
        return True
    host = _DSN_HOST.match(location)
    if host is None or _NOT_DSN_PASSWORD.match(password):
        return False
    if host["port"]:
        return True
    if _PATH_OR_TIME.match(password):
        return False
    has_database = location.startswith("/", host.end()) or location.startswith("/")
    return has_database or not _MAILBOX.fullmatch(password)
