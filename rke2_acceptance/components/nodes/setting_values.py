"""Reduces the values of settings to what may be kept: digests, and values of the expected form.

A typing mistake can move a secret into any setting. A value that does not have the form that its
key expects is therefore replaced by a placeholder, which is equal only to that of the same value.
Placeholders serve to compare and to show. Code that acts on a value calls `reveal_value`.

RKE2's files are fetched and then parsed, because a filter on the node cannot parse YAML or a unit.
The parsers follow those of RKE2 and systemd, but may differ for unusual files. The workstation
already has root on the nodes and the admin key, so reading these files into its memory gives it no
further power.

A misplaced secret that has the expected form cannot be recognized. Examples are ordinary words as
the value of `cni` or after a path, and text that starts with a slash in place of a path.
"""

import hashlib
import hmac
import re
import secrets
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from ipaddress import ip_interface
from typing import Final

from rke2_acceptance.cluster.queries.results import excerpt
from rke2_acceptance.cluster.queries.secrets import (
    register_logins,
    register_password,
    register_secret,
)
from rke2_acceptance.common.messages.plain_values import ORDINARY_NAME
from rke2_acceptance.components.nodes.private_files import is_plain_path
from rke2_acceptance.components.nodes.setting_keys import BOOLEANS, FORMS, Form, is_credential
lazy from rke2_acceptance.components.nodes.setting_keys import ConfigValues

# With a key that lasts only for this run, a placeholder cannot be used to guess its value.
_DIGEST_KEY: Final = secrets.token_bytes(16)
_PLACEHOLDER: Final = re.compile(r"<hidden [0-9a-f]{16}>")
_PLACEHOLDER_DESCRIPTION: Final = "<unexpected text that may be a secret>"
_MAX_VALUE_LENGTH: Final = 4096
_unexpected_values: dict[str, str] = {}
"""The value behind each placeholder, except for those of credentials."""

_BOOTSTRAP_TOKEN: Final = r"[a-z0-9]{6}\.[a-z0-9]{16}"
_TOKEN_PREFIX: Final = re.compile(r"(K10[0-9a-f]*)::([^:]*:)?")
_LONG_TOKEN: Final = re.compile(rf"K10((.{{64}})?::|(?!.*::))([^:]*:.+|{_BOOTSTRAP_TOKEN})")
WORDS: Final = re.compile(r"[A-Za-z][a-z]{0,14}[0-9]?(-([a-z]{1,15}[0-9]?|[0-9.]{1,5})){0,9}")
"""Matches names such as `rke2-ingress-nginx` and `cis-1.23`, but no generated secret."""
_HOST: Final = (
    rf"(?!{_BOOTSTRAP_TOKEN}\Z)[\w*-]{{1,63}}(\.[\w-]{{1,63}})+\.?"
    r"|(?i:(?!.*[a-z0-9]{14})[a-z0-9-]{1,31})"
)
# After a space, only an extension tells the rest of a path from a line that YAML has joined to it.
_PATH: Final = r"/[\w./@+=:,~-]*( [\w ./-]*\.[a-z]{2,6})?"
_LABEL_NAME: Final = r"[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?"
_LABEL_KEY: Final = rf"([a-z0-9]([-a-z0-9.]{{0,251}}[a-z0-9])?/)?{_LABEL_NAME}"
_PATTERNS: Final = {
    Form.BOOLEAN: "|".join(BOOLEANS),
    Form.WORDS: WORDS.pattern,
    Form.HOSTS: _HOST,
    Form.URL: rf"(?i:https?://([\w.-]+|\[[0-9a-f:.]+\])(:\d+)?(/[a-z]{{0,15}})?)|({_HOST}):\d+",
    Form.PATH: _PATH,
    Form.NUMBER: "[0-9]{1,13}",
    Form.LABELS: rf"{_LABEL_KEY}( *= *({_LABEL_NAME})?)?",
    Form.TAINTS: rf"{_LABEL_KEY}(=({_LABEL_NAME})?)?:(NoSchedule|PreferNoSchedule|NoExecute)",
    Form.IMAGE: r"[a-z0-9./:_-]+:v[\w.+-]+(@sha256:[0-9a-f]{64})?",
    Form.SCHEDULE: (
        r"((CRON_)?TZ=[\w/+-]+ +)?"
        r"(@[a-z]{5,8}( [0-9.hms]+)?|((?>[0-9*/,?-]|[A-Za-z]{3}\b)++\s*+){1,6})"
    ),
}
_LIST_FORMS: Final = {Form.ADDRESSES, Form.HOSTS, Form.LABELS, Form.TAINTS, Form.URL, Form.WORDS}
FILE_FLAG: Final = re.compile(r"(.*-)?(config|kubeconfig|(config|policy|ca|cert|key|auth)-file)")
"""Matches the flags of Kubernetes' components that name a file which must exist."""
_FORMS_BY_COMPONENT_FLAG: Final = {
    f"{FILE_FLAG.pattern}|config-dir|root-dir": Form.PATH,
    "listen-.*-urls": Form.URL,
    "quota-backend-bytes": Form.NUMBER,
    "fail-cgroupv1": Form.BOOLEAN,
    "node-labels": Form.LABELS,
    "register-with-taints": Form.TAINTS,
}


@dataclass(frozen=True, slots=True)
class TokenDigest:
    """What can be compared about a token.

    Attributes:
        password: The SHA-256 of the part that the long and the short form have in common.
        authority: The CA's hash in the long form, or "" for the short form.
        is_bootstrap: Whether it has the form of the tokens that `rke2 token create` prints.
        modified: For a token that a server has stored, when it wrote it, in epoch seconds.
        is_malformed: Whether it begins with `K10`, but RKE2 cannot parse it as the long form.
        as_agent_token: The SHA-256 of the whole text, if RKE2 would use that as the password of
            an `agent-token`. It removes the prefix only for the user `node`.
    """

    password: str = field(repr=False)
    authority: str = field(repr=False)
    is_bootstrap: bool
    modified: int = 0
    is_malformed: bool = False
    as_agent_token: str = field(default="", repr=False, compare=False)


class HiddenToken(str):
    """The placeholder for a token, with its digest."""

    __slots__ = ("digest",)
    digest: TokenDigest | None


class _RevealedValue(str):
    """A value that may include a secret, and which a traceback or an assertion does not show."""

    __slots__ = ()

    def __repr__(self) -> str:
        return repr(_PLACEHOLDER_DESCRIPTION)


def parse_token(text: str) -> TokenDigest | None:
    """Parse `K10<CA hash>::<user>:<password>` or a bare password, which may contain colons."""
    password = text.strip()
    is_malformed = password.startswith("K10") and not _LONG_TOKEN.fullmatch(password)
    authority = ""
    if prefix := _TOKEN_PREFIX.match(password):
        authority = prefix[1].removeprefix("K10")
        password = password[prefix.end() :]
    if not password:
        return None
    register_secret(password)
    has_user = prefix is not None and prefix[2] is not None
    is_bootstrap = not has_user and re.fullmatch(_BOOTSTRAP_TOKEN, password) is not None
    digest = hashlib.sha256(password.encode()).hexdigest()
    keeps_prefix = prefix is not None and prefix[2] != "node:"
    text_digest = hashlib.sha256(text.strip().encode()).hexdigest() if keeps_prefix else ""
    return TokenDigest(
        digest, authority, is_bootstrap, is_malformed=is_malformed, as_agent_token=text_digest
    )


def reduce_value(key: str, text: str) -> str:
    """Return what may be kept of a setting's value, and have it redacted if it is a credential."""
    value = text.strip()
    form = FORMS.get(key, Form.OTHER)
    if "://" in value or form is Form.DATASTORE or "proxy" in f"{key} {value}".lower():
        register_logins(value)
    # RKE2 replaces credentials by asterisks on its Node.
    if is_credential(key) and value.strip("*"):
        return _reduce_credential(form, value)
    if form is not Form.ARGUMENT:
        return keep_if_expected(form, value)
    name, separator, argument = value.lstrip("-").partition("=")
    if not WORDS.fullmatch(re.sub("[_+]", "-", name).removesuffix("-")):
        return _hide(value)
    forms = (form for flags, form in _FORMS_BY_COMPONENT_FLAG.items() if re.fullmatch(flags, name))
    return name + separator + keep_if_expected(next(forms, Form.OTHER), argument)


def reduce_settings(settings: Mapping[str, Iterable[str]]) -> ConfigValues:
    """Reduce the settings on a Node object, so that they compare with those in its files."""
    return {
        key: tuple(reduce_value(key, value) for value in values) for key, values in settings.items()
    }


def _reduce_credential(form: Form, value: str) -> str:
    """Return the placeholder of a credential. That of a datastore stands only for its location."""
    if form is Form.TOKEN:
        token = HiddenToken(_hide(value))
        token.digest = parse_token(value)
        return token
    if form is Form.DATASTORE:
        location = value.split("://", 1)[-1].rpartition("@")[2]
        return _hide(location.partition("?")[0] or value)
    register_password(value)
    return _hide(value)


def keep_if_expected(form: Form, value: str) -> str:
    """Return the value with a placeholder for each item that does not have the form."""
    items = value.split(",") if form in _LIST_FORMS else [value]
    # RKE2 refuses an address that has a space next to its comma.
    if form in _LIST_FORMS and form is not Form.ADDRESSES:
        items = [item.strip() for item in items]
    return ",".join(_reduce_item(form, item) for item in items)


def _reduce_item(form: Form, item: str) -> str:
    """Return one item of a value, or its placeholder."""
    if not _has_form(form, item):
        placeholder = _hide(item.lower() if form is Form.HOSTS else item)
        _unexpected_values[placeholder] = item
        return placeholder
    # A secret in base64, or a bootstrap token, can be a valid label without a value.
    if form is Form.LABELS and not ("." in item and re.search("[=/]", item)):
        return f"{_hide(item)}="
    return item


def _has_form(form: Form, item: str) -> bool:
    """Return whether one item of a value has the form."""
    if len(item) > _MAX_VALUE_LENGTH:
        return False
    if form in _PATTERNS and re.fullmatch(_PATTERNS[form], item):
        return True
    if form is Form.PATH and is_plain_path(item):
        return not _list_possible_secrets(item)
    if form is Form.HOSTS and re.fullmatch(r"[\w-]{1,63}", item):
        return not _list_possible_secrets(item)
    try:
        ip_interface(item)
    except ValueError:
        return False
    # The zone of an IPv6 address may be any text.
    return form in {Form.ADDRESSES, Form.HOSTS} and "%" not in item


def _list_possible_secrets(value: str) -> list[str]:
    """Return the words of a value that look generated, apart from a path at its start."""
    words = value.split()[1:] if value.startswith("/") else value.split()
    return [
        word
        for word in words
        if not all(map(ORDINARY_NAME.fullmatch, re.findall("[A-Za-z0-9]+", word)))
    ]


def _hide(value: str) -> str:
    """Return the placeholder for a value. An empty value stays empty."""
    digest = hmac.digest(_DIGEST_KEY, value.encode(errors="replace"), "sha256")
    return f"<hidden {digest[:8].hex()}>" if value else ""


def is_hidden(value: str) -> bool:
    """Return whether a value is a placeholder."""
    return _PLACEHOLDER.fullmatch(value) is not None


def reveal_value(value: str) -> str:
    """Return a value as RKE2 reads it, and have the words that may be secrets redacted.

    The placeholder of a credential is not replaced.
    """
    revealed = _replace_placeholders(value)
    if revealed == value:
        return value
    for word in _list_possible_secrets(revealed):
        register_secret(word)
    return _RevealedValue(revealed)


def value_satisfies(value: str, predicate: Callable[[str], object]) -> bool:
    """Return whether a value as RKE2 reads it satisfies the predicate, without revealing it."""
    return bool(predicate(_RevealedValue(_replace_placeholders(value))))


def _replace_placeholders(value: str) -> str:
    """Return a value with the text behind each placeholder, except for those of credentials."""
    return _PLACEHOLDER.sub(lambda match: _unexpected_values.get(match[0], match[0]), value)


def describe_setting(key: str, values: Iterable[str]) -> str:
    """Return revealed values for a message, without those that do not have the expected form."""
    return ", ".join(describe_value(reduce_value(key, value)) for value in values)


def describe_value(value: str) -> str:
    """Return a value with an explanation in place of its placeholders."""
    return _PLACEHOLDER.sub(_PLACEHOLDER_DESCRIPTION, value)


def quote_value(value: str) -> str:
    """Return a value for a message."""
    return excerpt(describe_value(value))
