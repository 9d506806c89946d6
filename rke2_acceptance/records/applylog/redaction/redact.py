"""Redacts everything that is written: the log, HTML, JUnit XML, the console and reprs.

It removes what grants access and keeps what serves as evidence: SHA-256 digests, etcd ids, UIDs and
certificate fingerprints survive. When in doubt, it removes too much. It is idempotent, and takes
linear time whatever a host prints.

The rules by name and shape run before the learned secrets are removed, because a learned secret can
be part of a name. Neither removes the suite's own fixed text.

It remembers the secrets that the run reads or has in its environment, and recognizes them when they
are encoded or truncated. A secret is remembered only if it has at least 8 characters, and only from
the moment it is read. Node names are kept even if a Secret contains them.

Everything that a test passes through pytest is redacted too: ids, properties, warnings, printed and
logged text, skip reasons, errors, HTML extras and pytest's cache.
"""

import base64
import json
import math
import os
import re
from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from functools import partial
from hashlib import sha256

from rke2_acceptance.cluster.queries.secrets import is_secret_name
from rke2_acceptance.common.messages.quotes import hide_noted
from rke2_acceptance.common.messages.random_words import declare_names
from rke2_acceptance.common.messages.text import register_redactor
from rke2_acceptance.records.applylog.canonical_json import INTEGER_LIMIT, JSON, MAX_DEPTH
from rke2_acceptance.records.applylog.redaction.encodings import (
    MIN_SECRET_LENGTH,
    list_password_forms,
    list_secret_forms,
)
from rke2_acceptance.records.applylog.redaction.quoted_text import redact_quoted_strings
from rke2_acceptance.records.applylog.redaction.repeated_input import REPEATED_INPUT_RULES
from rke2_acceptance.records.applylog.redaction.rules import (
    REDACTION_RULES,
    Rule,
    get_secret_kind_line,
    hide_secret_fields,
    hide_secret_objects,
    is_object_name,
    is_sentence,
)
from rke2_acceptance.records.applylog.redaction.secret_names import (
    QUOTE_PATTERN,
    REDACTED_MARKER,
    SECRET_NAME_PATTERN,
    find_secret_names,
    fold_case,
)
from rke2_acceptance.records.applylog.redaction.suite_text import (
    is_suite_phrase,
    is_suite_text,
    is_suite_word,
)
from rke2_acceptance.records.applylog.redaction.urls import hide_url_passwords
from rke2_acceptance.records.applylog.redaction.variables import VARIABLE_RULES

_RULES = (*REPEATED_INPUT_RULES, *VARIABLE_RULES, *REDACTION_RULES)
_KEYWORDS = frozenset(keyword for rule in _RULES for keyword in rule.keywords)

_MAX_PASSWORD_LENGTH = 256
"""A longer password is a document, such as a service account's key, whose pieces are ordinary."""

_BARE_ID = re.compile(r"[0-9a-f]{32}|[0-9a-f]{64}")
"""Matches a field that is read back from the log: a digest, or the id of a machine or a start."""
_ELLIPSIS = re.compile(r"(…|\.{3})")

_MAX_VALUE_DEPTH = MAX_DEPTH - 2
_MAX_CACHED_DIGESTS = 20_000
TRUNCATION_MARGIN = 8192  # more characters than can separate a value from a name after it
_MAX_PASSES = 6
"""How often the rules are applied before a text that keeps changing is hidden completely.

One rule can remove a brace or a quotation mark that affected another rule. Two passes have been
enough for every text so far, and a third confirms that.
"""

_NEWLINE = r"(?:\\{1,7}[rn]|[\r\n])"
_PEM_LINE_GAP = r"[ ]++(?=[A-Za-z0-9+/=]{24}|[A-Za-z0-9+/=]{0,76}+[ ]?-----END)"
"""Matches the spaces between the lines of a PEM block that was joined into one line."""

_PEM_BODY = rf"(?>[A-Za-z0-9+/=]|{_NEWLINE}[ \t]*|{_PEM_LINE_GAP})*+"
_BOOLEAN_OR_NULL = r"(?:true|false|null|none|~)(?![^\s,;)}\]])"
_NOT_TEST_ID = r"(?!::test)"  # as in test_tls.py::TestSecrets::test_expiry

# A word after the marker must not count as part of the body, or each pass would remove one more.
_PEM = re.compile(
    rf"(-----BEGIN ([A-Z0-9 "
    rf"]{{1,48}})-----)(?>(?!\[redacted\]){_PEM_BODY}(?:(?:Proc-Type|DEK-Info): "
    rf"[^\\\n]{{0,128}}{_PEM_BODY}){{0,2}}[ ]*+{_PEM_BODY})?+(?>[ ]*+\[redacted\]{_PEM_BODY})*+"
    r"(-----END \2-----)?"
)
_PEM_END = re.compile(r"(-----END [A-Z0-9 ]{1,48}-----)")
_LINE_BREAKS = re.compile(rf"((?>{_NEWLINE})++)")
_PEM_BODY_LINE = re.compile(r"[A-Za-z0-9+/=]{0,76}")
_PEM_BASE64 = re.compile(
    r"LS0tLS1CRUdJT[A-Za-z0-9+/=_-]*+"
    rf"(?>{_NEWLINE}[A-Za-z0-9+/=]{{4,}}+(?=\s|\\|[\"']|$))*+"
)
_BASE64 = re.compile(r"[A-Za-z0-9+/]{40,}+={0,2}+")
_NESTED_BASE64 = re.compile(rb"[A-Za-z0-9+/]{40,}={0,2}\s*")
_MAX_BASE64_LAYERS = 4  # the most layers of base64 that are decoded
_SECRET_INDICATOR = re.compile(
    rb"-----BEGIN |\beyJ[\w-]{10,}\.|\"auths?\"|-key-data|certificate-authority-data|::server:"
    rb"|(?i:password|passwd|token\"?:)"
    rb"|\bA[Qg][A-D][A-Za-z0-9+/]{14}"  # a Ceph key
)

_SECRET_LINE = re.compile(
    rf"(?im)^((?P<deep>[ \t]*)(?:-[ \t]+)?(?:export[ "
    rf"\t]+)?{QUOTE_PATTERN}?[\w./-]{{0,64}}?{SECRET_NAME_PATTERN}"
    rf"(?:{QUOTE_PATTERN})?[ \t]*{_NOT_TEST_ID}[:=][ "
    rf"\t]*+)(?!$|[\[{{|>&*]|{QUOTE_PATTERN}|{_BOOLEAN_OR_NULL})[^\n]++"
    # A single word on a more deeply indented line continues the value.
    r"(?>\n(?P=deep)[ \t]+[^\s:=]{8,}[ \t]*(?=\n|\Z))*+"
)
_YAML_SECRET_KEY = (
    rf"[ \t]*(?:-[ \t]+)?{QUOTE_PATTERN}?[\w./-]{{0,64}}?{SECRET_NAME_PATTERN}{QUOTE_PATTERN}?[ "
    rf"\t]*:[ \t]*"
)
_YAML_SECRET_BLOCK = re.compile(
    rf"(?im)^({_YAML_SECRET_KEY}[|>][+-]?\d?[+-]?[ \t]*\n([ \t]+))"
    r"[^\n]*+(?>\n(?:\2[^\n]*+|[ \t]*(?=\n)))*+"
)
_YAML_SECRET_LIST = re.compile(
    rf"(?im)^({_YAML_SECRET_KEY}\n[ \t]*-[ \t]+)(?!name:)[^\n]*+(?>\n[ \t]*-[ \t][^\n]*+)*+"
)
_UNQUOTED_VALUE = r"(?!/>)[^\s\"',;&|<>()\[\]{}\\]++"
_SECRET_ASSIGNMENT = re.compile(
    rf"(?i){SECRET_NAME_PATTERN}(?:(?:{QUOTE_PATTERN})?[ "
    rf"\t]{{0,8}}{_NOT_TEST_ID}(?:=>|[:=]|%(?:25)?3[AaDd])[ \t]{{0,8}}+"
    r"|(?P<gap>[ \t]++)(?![-=:]))"
    rf"(?:(?P<q>\"\"\"|'''|{QUOTE_PATTERN})(?:[\s\S]{{0,4096}}?(?<!\\)(?P=q)"
    # In single quotes, YAML doubles a quotation mark.
    r"(?>'(?<='')[^'\n]{0,4096}+')*|[^\n]*+)"
    rf"|(?P<list>\[[ \t]{{0,8}}{QUOTE_PATTERN}[^\]\n]{{0,4096}}+\]?)"
    rf"|(?!{re.escape(REDACTED_MARKER)}|{_BOOLEAN_OR_NULL})"
    # A quotation mark in the middle of a word is part of the value.
    rf"(?P<word>{_UNQUOTED_VALUE}(?>(?>{QUOTE_PATTERN})++{_UNQUOTED_VALUE})*+))"
)
_HEALTH_CHECK_PREFIX = re.compile(r"\bH\d+\.[a-z-]*\Z")
_LONG_OPTION = re.compile(r"(?<![\w-])--[\w-]{0,64}$")
_SECRET_NAME = re.compile(f"(?i){SECRET_NAME_PATTERN}")
_SECRET_OBJECT_LABEL = re.compile(rf"(?i)secrets?(?:{QUOTE_PATTERN})?[ \t:=]+\Z")
_SECRET_OBJECT_REFERENCE = re.compile(
    rf"(?P<q>{QUOTE_PATTERN}|`)?(?P<name>[a-z0-9./-]{{0,316}}[a-z0-9])"
    r"(?(q)(?P=q)|[.:]?(?![^\s,;)\"'\\<]))"
)


def _hide_literals(
    text: str, original: str, forms: Iterable[str], is_public: Callable[[str], bool]
) -> str:
    """Return the text without the learned secrets.

    Args:
        text: the text after the rules by name and shape have run.
        original: the text before those rules. A rule may have removed only part of a secret.
        forms: the forms of the learned secrets.
        is_public: says whether a piece of text must be kept although it matches a secret.
    """
    candidates = [
        form
        for form in forms
        if form[:MIN_SECRET_LENGTH] in original or form[-MIN_SECRET_LENGTH:] in original
    ]
    candidates.sort(key=lambda form: (-len(form), form))
    present = [form for form in candidates if form in original and not is_public(form)]
    for form in present:
        expected = original.count(form)
        intact = text.count(form)
        text = text.replace(form, REDACTED_MARKER)
        if intact < expected:
            text = _hide_remainders(text, form)
    if not candidates:
        return text
    parts = _ELLIPSIS.split(text)
    parts[::2] = (_hide_truncated_secrets(part, candidates, is_public) for part in parts[::2])
    return "".join(parts)


def _hide_remainders(text: str, form: str) -> str:
    """Hide what is left of a secret on either side of a part that is already redacted."""
    parts = text.split(REDACTED_MARKER)
    for index, part in enumerate(parts):
        after_mark, before_mark = index > 0, index < len(parts) - 1
        if after_mark and before_mark and part in form:
            parts[index] = ""
            continue
        start = _measure_overlap(form, part, 1) if after_mark else 0
        end = _measure_overlap(form[::-1], part[-len(form) :][::-1], 1) if before_mark else 0
        parts[index] = part[start : len(part) - end]
    return REDACTED_MARKER.join(parts)


def _hide_truncated_secrets(
    text: str, forms: Sequence[str], is_public: Callable[[str], bool]
) -> str:
    """Hide the part of a secret at either end of a text that was cut in the middle of it."""
    for form in forms if len(text) >= MIN_SECRET_LENGTH else ():
        if text[-MIN_SECRET_LENGTH:] in form:
            size = _measure_overlap(form[::-1], text[-len(form) :][::-1], MIN_SECRET_LENGTH)
            if size and not is_public(text[-size:]):
                text = text[:-size] + REDACTED_MARKER
        if (size := _measure_overlap(form, text, MIN_SECRET_LENGTH)) and not is_public(text[:size]):
            text = REDACTED_MARKER + text[size:]
    return text


def _measure_overlap(form: str, text: str, min_length: int) -> int:
    """Return the length of the longest end of `form` that `text` starts with, or 0 if too short."""
    at = 0
    while len(text) >= min_length and (at := form.find(text[:min_length], at + 1)) > 0:
        if len(form) - at <= len(text) and text.startswith(form[at:]):
            return len(form) - at
    return 0


def _list_pieces(text: str) -> list[str]:
    """Return every piece of the text that is just long enough to count as a secret."""
    starts = range(len(text) - MIN_SECRET_LENGTH + 1)
    return [text[start : start + MIN_SECRET_LENGTH] for start in starts]


def _hide_pieces(text: str, pieces: Container[str], is_public: Callable[[str], bool]) -> str:
    """Hide each stretch of the text that consists of pieces of learned passwords."""
    spans: list[list[int]] = []
    for start in range(len(text) - MIN_SECRET_LENGTH + 1):
        end = start + MIN_SECRET_LENGTH
        if text[start:end] not in pieces:
            continue
        if spans and start <= spans[-1][1]:
            spans[-1][1] = end
        else:
            spans.append([start, end])
    parts = []
    position = 0
    for start, end in spans:
        if not is_public(text[start:end]):
            parts += [text[position:start], REDACTED_MARKER]
            position = end
    return "".join(parts) + text[position:]


class Redactor:
    """Removes secrets from text and nested values, and can learn literal secrets at run time."""

    def __init__(self) -> None:
        self._literals: set[str] = set()
        self._logins: set[tuple[str, str]] = set()
        self._password_pieces: set[str] = set()
        self._public_names = ""
        self._hosts: frozenset[str] = frozenset()
        self._secret_objects: frozenset[str] = frozenset()
        # Texts without secrets are cached by digest, as each goes to the log, console and two
        # pages.
        self._clean_digests: set[bytes] = set()

    def add_secret(self, secret: str) -> bool:
        """Hide this text from now on. Return False if it is too short or is part of the marker."""
        secret = secret.strip()
        if len(secret) < MIN_SECRET_LENGTH or secret in REDACTED_MARKER:
            return False
        # Every node has the same token, and learning it again must not empty the cache.
        if new_forms := list_secret_forms(secret) - self._literals:
            self._literals.update(new_forms)
            self._clean_digests = set()
        return True

    def add_password(self, password: str, user: str = "") -> None:
        """Hide a password from now on, and also its pieces, which the errors of parsers repeat."""
        if (user, password) in self._logins:
            return
        self.add_secret(password)
        if len(password) <= _MAX_PASSWORD_LENGTH:
            forms = list_password_forms(password, user)
            self._literals.update(form for form in forms if form not in REDACTED_MARKER)
            for form in forms:
                self._password_pieces.update(_list_pieces(form))
            self._clean_digests = set()
        self._logins.add((user, password))

    def declare_public(self, names: Iterable[str]) -> None:
        """Keep these names even if a Secret holds one: the log identifies verdicts by them."""
        names = tuple(names)
        declare_names(names)
        self._public_names = "\0".join((self._public_names, *names))
        # A host that is named just `token` must not change how `token: …` is redacted.
        self._hosts |= {name for name in names if not _SECRET_NAME.fullmatch(name)}

    def declare_secret_object(self, namespace: str, name: str) -> None:
        """Keep the name of this Kubernetes Secret in a text such as `secret: NAME`."""
        self._secret_objects |= {name, f"{namespace}/{name}"}
        self.declare_public([name])

    def hide_texts(self, message: str, texts: Iterable[str]) -> str:
        """Return the message without these texts, even if it has shortened or escaped them.

        Unlike a secret that is learned, the texts stay visible in all other messages.
        """
        pieces: set[str] = set()
        for text in texts:
            forms = {text, text.lower(), " ".join(text.split()), repr(text), ascii(text)}
            for form in forms | {json.dumps(text), os.path.normpath(text)}:
                pieces.update(_list_pieces(form))
        if not pieces:
            return message
        return _hide_pieces(message, pieces, self._is_public)

    def redact_text(self, text: str) -> str:
        """Return the text with its secrets replaced by the redaction marker."""
        text = self.redact_recognized(text)
        return text if _BARE_ID.fullmatch(text) else hide_noted(text)

    def redact_recognized(self, text: str) -> str:
        """Redact the text, but keep the words of logs and messages that only look generated."""
        clean = self._clean_digests
        for _ in range(_MAX_PASSES):
            digest = sha256(text.encode(errors="surrogatepass")).digest()
            if digest in clean:
                return text
            cleaned = self._redact_once(text)
            if cleaned == text:
                if len(clean) < _MAX_CACHED_DIGESTS:
                    clean.add(digest)
                return text
            text = cleaned
        return REDACTED_MARKER

    def redact_prefix(self, text: str, length: int) -> tuple[str, bool]:
        """Redact about the first `length` characters. Also return whether that is all the text."""
        if len(text) <= length + TRUNCATION_MARGIN:
            return self.redact_text(text), True
        # A Secret's kind follows its data, and a secret that is cut in two is not recognised.
        kind = get_secret_kind_line(text)
        cleaned = self.redact_text(kind + text[: length + TRUNCATION_MARGIN]).removeprefix(kind)
        return cleaned[:-TRUNCATION_MARGIN], False

    def _apply_rules(self, text: str) -> str:
        """Apply the rules by name and shape, first inside the text's quoted strings."""
        text = redact_quoted_strings(text, self._apply_rules)
        # URLs come first, because another rule could remove the `@` that ends a password.
        text = hide_url_passwords(hide_secret_objects(text))
        has_secret_name = bool(find_secret_names(text))
        text = _hide_pem_blocks(hide_secret_fields(text) if has_secret_name else text)
        keywords = set(filter(fold_case(text).__contains__, _KEYWORDS))
        for rule in _RULES:
            if not keywords.isdisjoint(rule.keywords):
                text = rule.pattern.sub(partial(_replace_unless_public, rule, self._hosts), text)
        if has_secret_name:
            for pattern in (_YAML_SECRET_BLOCK, _YAML_SECRET_LIST, _SECRET_LINE):
                text = pattern.sub(partial(_hide_value, self._hosts, self._secret_objects), text)
            text = _hide_assignments(text, self._hosts, self._secret_objects)
        return text

    def _redact_once(self, original: str) -> str:
        """Apply every rule to the text one time, and hide the learned secrets."""
        text = self._apply_rules(original)
        # The set is copied because another thread may learn a secret meanwhile.
        text = _hide_literals(text, original, tuple(self._literals), self._is_public)
        if not self._password_pieces:
            return text
        return REDACTED_MARKER.join(
            _hide_pieces(part, self._password_pieces, self._is_public)
            for part in text.split(REDACTED_MARKER)
        )

    def _is_public(self, text: str) -> bool:
        """Return whether the text is a declared public name or part of the suite's own text."""
        return text in self._public_names or is_suite_text(text)

    def redact_value(self, value: object, max_depth: int = _MAX_VALUE_DEPTH) -> JSON:
        """Return a nested value as JSON, with its strings redacted and secret-named keys hidden.

        Anything that is not JSON becomes a string, and sets become sorted lists. Values that are
        too deep or too large for a log line are hidden, so that they never cause a record to be
        lost.
        """
        if value is None or (isinstance(value, bool | int) and abs(value) < INTEGER_LIMIT):
            return value
        if isinstance(value, int) or max_depth == 0:
            return REDACTED_MARKER
        if isinstance(value, float) and math.isfinite(value):
            return value
        if isinstance(value, Mapping):
            return self.redact_fields(value, max_depth - 1)
        if isinstance(value, list | tuple | set | frozenset):
            items = value if isinstance(value, list | tuple) else sorted(value, key=str)
            return [self.redact_value(item, max_depth - 1) for item in items]
        return self.redact_text(str(value))

    def redact_fields(
        self, fields: Mapping[str, object], max_depth: int = _MAX_VALUE_DEPTH
    ) -> dict[str, JSON]:
        """Return a mapping with its keys and values redacted as in `redact_value`."""
        return {
            self.redact_text(str(key)): _hide_all_values(item)
            if is_secret_field(str(key), item)
            else self.redact_value(item, max_depth)
            for key, item in fields.items()
        }


REDACTOR = Redactor()  # shared by everything in this process that writes output
redact = REDACTOR.redact_text
register_redactor(REDACTOR.redact_prefix)


def is_secret_field(name: str, value: object) -> bool:
    """Return whether a value must be hidden because of the name under which it is stored."""
    if not is_secret_name(name):
        return False
    # A small number under a plural is a count, whereas `password: 1234` is not.
    if type(value) is int and 0 <= value < 100_000 and re.search(r"(?i)[^s]s$", name):
        return False
    if not is_object_name(name):
        return True
    if isinstance(value, Mapping):
        return any(is_secret_field(name, item) for item in value.values())
    if isinstance(value, list | tuple):
        return any(is_secret_field(name, item) for item in value)
    return not isinstance(value, int | float) and not is_sentence(f"{name}: {value}", len(name) + 2)


def _replace_unless_public(rule: Rule, hosts: frozenset[str], match: re.Match[str]) -> str:
    """Return the replacement for a match, unless it is a host's name or other harmless text."""
    if match[0] in hosts or is_suite_phrase(match[0]):
        return match[0]
    if rule.is_harmless and rule.is_harmless(match):
        return match[0]
    if isinstance(rule.replacement, str):
        return match.expand(rule.replacement)
    return rule.replacement(match)


def _names_secret_object(text: str, value_start: int, secret_objects: Container[str]) -> bool:
    """Return whether the value follows the word `secret`, and is the name of a known Secret."""
    reference = _SECRET_OBJECT_REFERENCE.match(text, value_start)
    if reference is None or reference["name"] not in secret_objects:
        return False
    return bool(_SECRET_OBJECT_LABEL.search(text, max(0, value_start - 40), value_start))


def _hide_value(hosts: frozenset[str], secret_objects: Container[str], match: re.Match[str]) -> str:
    """Hide what follows the match's first group, unless that is a sentence and not a value."""
    if is_suite_phrase(match[0]) or is_sentence(match.string, match.end(1), hosts):
        return match[0]
    if "\n" not in match[0] and _names_secret_object(match.string, match.end(1), secret_objects):
        return match[0]
    return match[1] + REDACTED_MARKER


def _hide_all_values(value: object) -> JSON:
    """Replace everything in a nested value with the marker, except keys, booleans and None."""
    if value is None or isinstance(value, bool):
        return value
    if isinstance(value, list | tuple):
        return [_hide_all_values(item) for item in value]
    if isinstance(value, Mapping):
        return {str(key): _hide_all_values(item) for key, item in value.items()}
    return REDACTED_MARKER


def _hide_assignments(text: str, hosts: frozenset[str], secret_objects: Container[str]) -> str:
    """Hide the values assigned to secret-like names, or passed to options with such names."""
    parts, position = [], 0
    for begin in find_secret_names(text):
        match = _SECRET_ASSIGNMENT.match(text, begin) if begin >= position else None
        if not match or (
            match["gap"] and not _LONG_OPTION.search(text, max(position, begin - 66), begin)
        ):
            continue
        quote = match["q"] or ""
        value = max(match.start("word"), match.start("q"), match.start("list"))
        if is_suite_phrase(match[0]) or (match["word"] and is_sentence(text, value, hosts)):
            continue
        if _names_finding(match, hosts) or _names_secret_object(text, value, secret_objects):
            continue
        parts += [text[position:value], f"{quote}{REDACTED_MARKER}{quote}"]
        position = match.end()
    return "".join(parts) + text[position:]


def _names_finding(match: re.Match[str], hosts: frozenset[str]) -> bool:
    """Return whether the assignment is a finding with its object, as in `H6.token=snapshots`."""
    name = (match["word"] or "").removesuffix(":")
    is_code = _HEALTH_CHECK_PREFIX.search(match.string, max(0, match.start() - 40), match.start())
    return bool(is_code) and (name in hosts or is_suite_word(name))


def _hide_pem_blocks(text: str) -> str:
    """Hide PEM blocks, even if they are truncated, escaped for JSON or base64-encoded."""
    if "-----" in text:
        text = _PEM.sub(_hide_pem_body, text)
        parts = _PEM_END.split(text)
        parts[:-1:2] = map(_hide_truncated_pem_body, parts[:-1:2])
        text = "".join(parts)
    text = _PEM_BASE64.sub(REDACTED_MARKER, text)
    return _BASE64.sub(_hide_encoded_secret, text)


def _hide_pem_body(match: re.Match[str]) -> str:
    """Return the matched PEM block with its body replaced by the redaction marker."""
    if match[0] == match[1] and match.end() == len(match.string):
        return match[0]
    return f"{match[1]}{REDACTED_MARKER}{match[3] or ''}"


def _hide_truncated_pem_body(text: str) -> str:
    """Hide the key material at the end of a text that precedes an `END` line without a `BEGIN`."""
    rows = _LINE_BREAKS.split(text)
    end = len(rows)
    while end > 0 and _PEM_BODY_LINE.fullmatch(rows[end - 1].strip()):
        end -= 2
    return text if end == len(rows) else "".join(rows[: max(end, 0)]) + REDACTED_MARKER


def _hide_encoded_secret(match: re.Match[str]) -> str:
    """Return the marker if the matched base64 decodes to a secret, or else the match itself."""
    data = match[0].encode()
    for _ in range(_MAX_BASE64_LAYERS):
        data = data.rstrip().rstrip(b"=")
        data = base64.b64decode(data[: len(data) // 4 * 4])
        if _SECRET_INDICATOR.search(data):
            return REDACTED_MARKER
        if not _NESTED_BASE64.fullmatch(data):
            break
    return match[0]
