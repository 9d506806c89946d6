"""Recognizes secrets by their shape, by the name of their field, or as the data of a Secret.

A sentence can look like an assignment. In `argocd/sealed-secrets: is OutOfSync` and
`/etc/node-token: No such file`, the name ends like a secret's, but what follows describes the named
thing and is not its value.
"""

import re
from bisect import bisect_left
from collections.abc import Callable, Container, Iterator, Sequence
from typing import Final, NamedTuple

from rke2_acceptance.records.applylog.redaction.secret_names import (
    QUOTE_PATTERN,
    REDACTED_MARKER,
    SECRET_NAME_PATTERN,
)
from rke2_acceptance.records.applylog.redaction.suite_text import (
    is_suite_phrase,
    is_suite_text,
    is_suite_word,
)

# These tokens are recognized by their issuers' prefixes.
_VENDOR_TOKEN = re.compile(
    # A JSON Web Token, also where a terminal wrapped it.
    r"\b(?:eyJ[\w-]++(?>\n[\w-]{16,}+)*+\.[\w-]++(?>\n[\w-]{16,}+)*+"
    r"(?>\.[\w-]*+(?>\n[\w-]{16,}+(?![\w-]*[ \t:=]))*+)*+"
    r"|gh[pousr]_[A-Za-z0-9]{16,}+|github_pat_\w{16,}+|gl(?:pat|rt|dt|ft|cbt|ptt|agent|soat)-[\w-]{16,}+"
    r"|xox[abeprs]-[A-Za-z0-9-]{10,}+|(?:AKIA|ASIA)[0-9A-Z]{16}\b|AGE-SECRET-KEY-1[A-Z0-9]++"
    r"|hv[bsr]\.[\w-]{20,}+|npm_[A-Za-z0-9]{30,}+|pypi-[\w-]{20,}+|dckr_pat_[\w-]{10,}+"
    r"|(?:sk|rk|pk)_(?:live|test)_\w{10,}+|(?<![\w-])sk-(?:[a-z]{2,8}-)?[A-Za-z0-9_]{20,}+"
    r"|SG\.[\w-]{16,}+\.[\w-]{16,}+|AIza[\w-]{30,}+|ya29\.[\w-]{20,}+|hf_[A-Za-z0-9]{20,}+"
    r"|dop_v1_[0-9a-f]{32,}+)"
)
# This matches a word in prose that looks randomly generated.
_RANDOM_LOOKING_WORD = (
    r"(?=[A-Za-z0-9_~+.=-]{0,64}?[0-9])(?=[A-Za-z0-9_~+.=-]{0,64}?[A-Za-z])"
    r"(?![A-Za-z0-9_~+.=-]{0,9}(?![A-Za-z0-9_~+.=-]))[A-Za-z0-9_~+][A-Za-z0-9_~+/.=-]++"
)
_CONNECTING_WORDS = (
    # In `password for node agent-01: …`, the word after `node` is its name, and not the password.
    r"(?:[ \t]{1,4}(?:for|of)[ \t]{1,4}"
    r"(?>node (?-i:[a-z0-9.-]{1,253}+)(?![^\s:,])|[^\s:]{1,64}))?"
    r"(?:[ \t]{1,4}(?:file|value|string|text))?"
    r"(?:[ \t]{1,4}(?:is|was)|[ \t]{0,4}:)?[ \t]{1,4}"
)

_NOT_REDACTED = r"(?!\[redacted\])"

_CONTEXT_LENGTH: Final = 400
_NAME: Final = r"[a-z0-9][a-z0-9.-]*"
_KINDS: Final = (
    r"application|namespace|pod|container|deployment|daemonset|statefulset|replicaset|job|cronjob"
    r"|service|helmchart|volume|persistentvolumeclaim|pvc|webhook|release|lease"
)
# A dot before the slash makes it the key of an annotation, which can hold a secret.
_NAMESPACED: Final = rf"(?:[A-Za-z]+/)?[a-z0-9][a-z0-9-]*/{_NAME}(?:/{_NAME})?"
_OBJECT: Final = re.compile(rf"{_NAMESPACED}|(?i:{_KINDS})[ /]{_NAME}")
_ENDS_WITH_OBJECT: Final = re.compile(rf"(?<![\w./-])(?:{_OBJECT.pattern})\Z")
_BARE_KEY: Final = re.compile(r"[ \t]*(?:- )?(?:export )?[\w.]*")
_QUANTITY: Final = re.compile(r"\d{1,4}(?:[./]\d{1,4})?(?:%|[smhd]|[KMGT]i?B?)?")
_STATUS_WORD: Final = re.compile(r"(?:OOM)?(?:[A-Z][a-z]{1,14}){1,5}")  # Degraded, CrashLoopBackOff
_PASSWORD: Final = re.compile(r"(?i)(?:pass[a-z]*|pwd)\Z")
_ENDS_WITH_TOKEN_IN_PROSE: Final = re.compile(
    r"(?i)[a-z]{2}:? [\w-]{0,40}(?:token|secret|credential)s?\Z"
)
_ERROR_SOURCE: Final = re.compile(r"(?:x509|tls|oauth2|oidc|https?|net/http):")
_API_ERROR_ABOUT_SECRET: Final = re.compile(
    rf'secrets \\{{0,7}}"{_NAME}\\{{0,7}}" (?:not found|is forbidden|already exists)'
)
_END_OF_MESSAGE: Final = re.compile(r"""(?:\\*["']|\\n|[;\]])[\s,}\]"'\\]*(?:"\w+":.*)?\Z""")
_NEXT_WORD: Final = re.compile(r" [a-z]{2,14}\b")
_PUNCTUATION: Final = ".,:;()`"

_MAX_FIELD_GAP = 512  # characters between the name and the value of one field
_NAME_SEARCH_DISTANCE = 2 * _MAX_FIELD_GAP  # that gap plus the length of the name
_KEY_START = rf"(?:(?<![\w.])|(?<=\\n)){QUOTE_PATTERN}?"
_ASSIGNMENT_OPERATOR = rf"{QUOTE_PATTERN}?[ \t]{{0,4}}[:=][ \t]{{0,4}}"
_NAME_KEY = rf"(?i:{_KEY_START}(?:name|key|id|variable){_ASSIGNMENT_OPERATOR})"
_SECRET_NAME_FIELD = re.compile(
    rf"(?i){_NAME_KEY}{QUOTE_PATTERN}?[\w./-]{{0,64}}?{SECRET_NAME_PATTERN}(?![\w-]){QUOTE_PATTERN}?"
    rf"|{SECRET_NAME_PATTERN}{QUOTE_PATTERN}?\s{{0,4}}[:=]\s{{0,4}}\{{"
)
_ANY_NAME_FIELD = re.compile(_NAME_KEY)
_VALUE_FIELD = re.compile(
    # The pattern starts with a letter, so that the search skips most of a text quickly.
    rf"[vV](?i:alue)(?:(?<![\w.].{{5}})|(?<=\\n.{{5}})){_ASSIGNMENT_OPERATOR}"
    rf"(?:(?P<q>{QUOTE_PATTERN})(?:[\s\S]{{0,4096}}?(?<!\\)(?=(?P=q))|[^\n]*+)"
    r"|(?P<word>(?![\[{|>])[^\s,}\]<>\"'\\]++))"
)
_OBJECT_BOUNDARY = re.compile(r"[{}<>]|(?:\\n|\n)[ \t]*-[ \t]")

_SECRET_XML_ELEMENT = re.compile(
    rf"(?i)(<(?:[\w.-]{{1,64}}:)?[\w.-]{{0,64}}?{SECRET_NAME_PATTERN}(?:\s[^<>]{{0,256}})?>)"
    r"(?!\[redacted\]<)[^<>]++"
)

_HEADER_CELL = r"[\w.()/%#-]++(?> [\w.()/%#-]++)*+"
_UPPERCASE_HEADER_CELL = r"[A-Z][A-Z0-9_()/-]*+(?> [A-Z0-9_()/-]++)*+"
_HEADER_PATTERNS = {
    # These match the header lines of kubectl tables, psql tables and CSV files.
    "gap": re.compile(
        rf"(?m)^[ \t]*+{_UPPERCASE_HEADER_CELL}(?>(?: "
        rf"{{2,}}|\t++){_UPPERCASE_HEADER_CELL})++[ \t]*$"
    ),
    # Quoted times of files, as in `stdout | 1799446294 /…/cred/passwd`, are no header.
    "|": re.compile(
        rf"(?m)^[ \t]*+(?!stdout \| [0-9]++ /)(?:\|[ \t]*+)?{_HEADER_CELL}[ \t]*+"
        rf"(?>\|[ \t]*+{_HEADER_CELL}[ \t]*+)++\|?[ \t]*$"
    ),
    ",": re.compile(r"(?m)^\"?[\w.-]++\"?(?>,\"?[\w.-]++\"?)++$"),
    ";": re.compile(r"(?m)^\"?[\w.-]++\"?(?>;\"?[\w.-]++\"?)++$"),
}
_SECRET_COLUMN = re.compile(rf"(?i)\"?[\w .()/%#-]{{0,64}}{SECRET_NAME_PATTERN}\"?")
_COLUMN_GAP = re.compile(r"( {2,}|\t+)")
_HARMLESS_CELL = re.compile(r"\d{1,4}|-*|<none>")

_SECRET_KIND = re.compile(r"\bkind\\{0,7}[\"']?\s{0,8}:\s{0,8}\\{0,7}[\"']?Secret(?:List)?\b")
_JSON_MAP = re.compile(r"(?P<q>\\{0,7}\")(?:data|stringData)(?P=q)\s{0,8}:\s{0,8}\{")
_YAML_MAP = re.compile(r"([ \t]*)(?:-[ \t]+)?(?:data|stringData):[ \t]*")
_YAML_KEY = re.compile(r"([ \t]*[\"']?[\w.-]{1,253}[\"']?:)[ \t]+\S.*")

SECRET_KIND_LINE = "\nkind: Secret\n"
"""Put before a text, this line makes its `data` count as a Secret's."""


class Rule(NamedTuple):
    """A pattern and its replacement.

    Attributes:
        keywords: Texts in lower case, one of which is part of every match. Looking for them is
            much faster than a search for a pattern that does not start with a fixed text.
        is_harmless: Says whether a match must be kept.
    """

    pattern: re.Pattern[str]
    replacement: str | Callable[[re.Match[str]], str]
    keywords: tuple[str, ...] = ("",)
    is_harmless: Callable[[re.Match[str]], bool] | None = None


def build_prefix_rule(
    pattern: str,
    *keywords: str,
    suffix: str = "",
    is_harmless: Callable[[re.Match[str]], bool] | None = None,
) -> Rule:
    """Return a rule that hides the text between the pattern's first group and `suffix`."""
    replacement = rf"\g<1>{REDACTED_MARKER}{suffix}"
    return Rule(re.compile(f"{pattern}{suffix}"), replacement, keywords or ("",), is_harmless)


def _is_about_authorization(match: re.Match[str]) -> bool:
    """Return whether `authorization:` is followed by a sentence, and not by a header's value."""
    if not starts_like_sentence(match["value"]):
        return False
    # A token can be an ordinary word, but it is then the last one.
    return not match["scheme"] or bool(_NEXT_WORD.match(match.string, match.end()))


_PROSE_RULES = (
    build_prefix_rule(
        rf"(?i)(\b(?:pass(?:word|wd|phrase)|token){_CONNECTING_WORDS}){_RANDOM_LOOKING_WORD}",
        "pass",
        "token",
    ),
    # Names of Secrets are in lower case.
    build_prefix_rule(
        rf"(\b[Ss]ecret{_CONNECTING_WORDS})(?=[\w~+.=-]{{0,64}}?[A-Z])(?=[\w~+.=-]{{0,64}}?[a-z]){_RANDOM_LOOKING_WORD}",
        "secret",
    ),
    build_prefix_rule(
        rf"(?i)(\bsecret[ \t]{{1,4}}value[ \t]{{1,4}}(?:(?:is|was)[ "
        rf"\t]{{1,4}})?){_NOT_REDACTED}\S++",
        "secret",
    ),
    build_prefix_rule(
        r"(?i)(\b(?:pass(?:word|wd|phrase)|identified(?:[ \t]{1,4}with[ \t]{1,4}\S{1,64})?"
        rf"[ \t]{{1,4}}by)[ "
        rf"\t]{{1,4}}(?P<q>{QUOTE_PATTERN})){_NOT_REDACTED}(?:(?!(?P=q))[^\n]){{1,512}}",
        "pass",
        "identified",
    ),
)

_OTHER_ARGUMENTS = r"(?:[ \t]++(?!-[apw])[^\s|;&]++){0,24}?[ \t]++"
_SECRET_ARGUMENT = rf"{_NOT_REDACTED}[^\s|;&]++"

_OPTION_RULES = (
    # These commands take a password after a short option.
    build_prefix_rule(
        r"(\b(?:mysql(?:dump|admin|show|check)?|mariadb(?:-dump|-admin)?|sshpass)"
        rf"{_OTHER_ARGUMENTS}-p[ \t]?){_SECRET_ARGUMENT}",
        "mysql",
        "mariadb",
        "sshpass",
    ),
    build_prefix_rule(
        r"(\b(?:docker|podman|nerdctl|helm|oras|crane|skopeo|az|oc)(?:[ \t]++[a-z]++){0,3}?"
        rf"[ \t]++login{_OTHER_ARGUMENTS}-p[ \t]++){_SECRET_ARGUMENT}",
        "login",
    ),
    build_prefix_rule(rf"(\bredis-cli{_OTHER_ARGUMENTS}-a[ \t]++){_SECRET_ARGUMENT}", "redis-cli"),
    build_prefix_rule(
        rf"(\bldap(?:search|modify|add|delete|passwd|whoami){_OTHER_ARGUMENTS}-w[ "
        rf"\t]?){_SECRET_ARGUMENT}",
        "ldap",
    ),
    build_prefix_rule(rf"(-pass(?:in|out)?[ \t]++pass:){_SECRET_ARGUMENT}"),
)

_QUOTED_OPERAND = r"(?:[^\n]{1,512}?(?<!\\)(?=(?P=q))|\S++)"

_PARSE_ERROR_RULES = (
    # These errors repeat the piece of a password at which a parser of URLs gave up.
    build_prefix_rule(
        rf"(invalid port (?P<q>{QUOTE_PATTERN}):)"
        rf"(?:[^\n]{{1,512}}?(?=(?P=q) after host)|{_QUOTED_OPERAND})",
        "invalid port",
    ),
    build_prefix_rule(
        r"((?:invalid URL escape |invalid host: ParseAddr\(|nonnumeric port: "
        rf"|Port could not be cast to integer value as )(?P<q>{QUOTE_PATTERN})){_QUOTED_OPERAND}",
        "invalid url escape",
        "invalid host",
        "nonnumeric port",
        "port could not",
    ),
    build_prefix_rule(
        rf"(invalid character (?P<q>{QUOTE_PATTERN}))[^\n]{{1,16}}?(?=(?P=q) in host name)",
        "in host name",
    ),
    build_prefix_rule(
        r"(address )(?![0-9a-fA-F:.\[\]]++ )\S{1,512}(?=: too many colons)", "too many colons"
    ),
    build_prefix_rule(r"((?:lookup|address) tcp/)\S{1,512}(?=: unknown port)", "unknown port"),
    build_prefix_rule(
        r"(default addr for network ')[^\n]{1,512}?(?=' unknown)", "default addr for network"
    ),
    # YAML takes an unquoted password that starts with `*` for an alias.
    build_prefix_rule(rf"(unknown anchor (?P<q>{QUOTE_PATTERN})){_QUOTED_OPERAND}", "anchor"),
    build_prefix_rule(
        r"(cannot unmarshal !!\w{1,8} `)[^\n]{1,16}?(?=` into [\w.*]{0,32}Auth)", "cannot unmarshal"
    ),
)

_CEPH_KEY_TYPE = r"(?:AQ[A-D]|AgA|AgB|AgC|AgD)"
_CEPH_KEY = re.compile(
    # A key starts with its type (AQ for AES, Ag for aes256k), its creation time and its length.
    rf"{_CEPH_KEY_TYPE}[A-Za-z0-9+/]{{10}}[BRhxCSiy]AA[A-Za-z0-9+/]++={{0,2}}"
    # Without that exact header, only a separate word counts, which must not be a fingerprint.
    r"|(?<![A-Za-z0-9+/])(?<!SHA256:)(?:AQ[A-Za-z0-9+/]{36}=="
    rf"|{_CEPH_KEY_TYPE}[A-Za-z0-9+/]{{14,60}}+(?![A-Za-z0-9+/])={{0,2}}"
    rf"|{_CEPH_KEY_TYPE}[A-Za-z0-9+/]{{9,13}}={{0,2}}(?=\s{{0,8}}(?:…|\.{{3}})?\s{{0,8}}\Z))"
)

_CEPH_KEY_RULES = (
    # Ceph repeats a key that it cannot decode, which may be damaged in any way.
    build_prefix_rule(
        r"(failed to decode key \\{0,7}'++)(?!\[redacted\]|\s*+(?:\n|\Z))"
        r"(?:[^']{1,256}?(?=\\{0,7}'(?!\w))|[^\n']++)",
        "failed to decode key",
    ),
    build_prefix_rule(rf"(\btype=key val=){_NOT_REDACTED}[^\n:]++", "type=key val="),
    Rule(_CEPH_KEY, REDACTED_MARKER, ("aq", "aga", "agb", "agc", "agd")),
)

REDACTION_RULES = (
    # An RKE2 or k3s join token keeps its `K10` prefix. A bootstrap token has no prefix.
    Rule(re.compile(r"K10[0-9a-f]{64}::[^\s\"'\\<>&,;]++"), "K10" + REDACTED_MARKER, ("k10",)),
    # The end of a join token whose beginning was shortened.
    build_prefix_rule(r"(::(?<=[0-9a-f]{4}::)(?:server|node):)(?!\[redacted\])[^\s\"'\\<>&,;]++"),
    # A row of `cred/passwd` begins with the bare token.
    Rule(
        re.compile(r"(?<!\S)\S{1,512}(?=,(?:node,node|server,server),rke2:)"),
        REDACTED_MARKER,
        (",rke2:",),
    ),
    Rule(
        re.compile(r"(?<![A-Za-z0-9.])[a-z0-9]{6}\.[a-z0-9]{16}(?![A-Za-z0-9.])"), REDACTED_MARKER
    ),
    build_prefix_rule(r"(?i)(token\W{1,8})[0-9a-f]{32}(?![0-9a-f])", "token"),
    Rule(_VENDOR_TOKEN, REDACTED_MARKER),
    build_prefix_rule(r"(?i)\b(bearer\s{1,4})[A-Za-z0-9._~+/=-]{16,}+", "bearer"),
    build_prefix_rule(
        r"\b([Bb]asic\s{1,4})(?=[a-z]{0,64}[A-Z0-9+/=])[A-Za-z0-9+/]{16,}+={0,2}", "basic"
    ),
    build_prefix_rule(
        rf"({QUOTE_PATTERN}auth{QUOTE_PATTERN}\s{{0,4}}:\s{{0,4}}{QUOTE_PATTERN})[A-Za-z0-9+/=]{{8,}}+",
        "auth",
    ),
    build_prefix_rule(r"(?i)((?:set-)?cookie2?:[ \t]*+)(?!\[redacted\])[^\r\n]++", "cookie"),
    *_CEPH_KEY_RULES,
    # Passwords in keepalived, Redis and netrc files.
    build_prefix_rule(
        r"(?im)^([ \t]*(?:auth_pass|requirepass|masterauth)[ \t]++)[^\s;]++", "pass", "masterauth"
    ),
    # The same line after a quotation mark, a brace, or the prefix that grep, diff or pytest adds.
    build_prefix_rule(
        r"(?im)((?:[\"'{:#!<>+-]|^E|\\n|auth_type[ \t]++\w++)[ \t]*+"
        r"(?:auth_pass|requirepass|masterauth)[ \t]++)(?!\[redacted\]|[\"'][\s,)\]])"
        r"[^\s;]+?(?=[\"'][,)\]}]{0,8}(?!\S)|[\s;]|\Z)",
        "auth_pass",
        "requirepass",
        "masterauth",
    ),
    build_prefix_rule(r"(?i)(\blogin[ \t]+\S{1,128}+[ \t]+password[ \t]+)\S++", "login"),
    *_PROSE_RULES,
    *_OPTION_RULES,
    build_prefix_rule(
        r"(?i)(authorization\\{0,7}[\"']?\s{0,4}[:=]\s{0,4}\\{0,7}[\"']?"
        r"(?>(?P<scheme>basic|bearer|digest|negotiate|(?:api-?)?key)\s{1,4}|token\s{1,4})?+)"
        r"(?!\[redacted\]|\{)(?P<value>[^\s\"'\\,]++)",
        "authorization",
        is_harmless=_is_about_authorization,
    ),
    *_PARSE_ERROR_RULES,
    # The password in a URL that is itself a percent-encoded parameter.
    build_prefix_rule(
        r"(?i)(%3A%2F%2F(?>[\w.-]|%40){0,256}+%3A)[\w.%+*~!'()-]{1,512}(?=%40)", "%3a%2f%2f"
    ),
    # A token in place of a URL's user name.
    build_prefix_rule(r"(://)[A-Za-z0-9_-]{20,256}+(?=(?::\[redacted\])?@)"),
    build_prefix_rule(
        r"(://)(?=[\w-]{0,64}?[0-9])(?=[\w-]{0,64}?[a-z])(?=[\w-]{0,64}?[A-Z])[\w-]{8,256}+",
        suffix="@",
    ),
    # A registry redirects to a signed URL, which lets anyone who knows it download the layer.
    build_prefix_rule(
        r"(?i)((?:[?&]|\\u0026)(?:(?:x-amz-|x-goog-)?signature|sig)=)[\w%+/=~-]++", "sig"
    ),
    # Webhook URLs, which let anyone who knows them post messages.
    build_prefix_rule(
        r"((?:hooks\.slack\.com/[a-z]{1,16}|discord(?:app)?\.com/api/webhooks"
        r"|\.office\.com/webhook[a-z0-9]{0,4})/)(?!\[redacted\])[^\s\"'<>\\]++",
        "slack",
        "webhook",
    ),
    # A Proxmox ticket, and then a password hash.
    build_prefix_rule(r"(PVE[A-Z]{0,8}:[^\s:]{1,128}:[0-9A-F]{8}::?)[A-Za-z0-9+/=%]{8,}+"),
    build_prefix_rule(
        r"(\$(?:1|2[abxy]?|5|6|7|y|gy|apr1|scrypt|argon2[a-z]{0,2}|pbkdf2[a-z0-9-]{0,12})\$)"
        r"[A-Za-z0-9./$+=,-]{16,}+"
    ),
    build_prefix_rule(
        r"(?<!\S)((?:-u|--user|--proxy-user)[ =][\"']?[^\s:\"']{1,128}+:)[^\s\"']++", "-u"
    ),
    # curl also takes that option at the end of a group, as in `-fsu`, and without a space.
    build_prefix_rule(
        r"(\bcurl\b[^\n|;&]{0,512}? -[A-Za-z]{0,12}?[uU] ?[\"']{0,5}+[^\s:\"']{1,128}+:)(?!//)"
        r"[^\s\"']++",
        "curl",
    ),
    # After a template error, kubectl dumps the whole object, including a Secret's data.
    Rule(
        re.compile(r"map\[(?:string|interface ?\{\}|any)\](?:interface ?\{\}|any)\{[^\n]*+"),
        REDACTED_MARKER,
        ("map",),
    ),
    # Encrypted values of etcd: the prefix is the evidence, the ciphertext (any bytes) is not.
    build_prefix_rule(r"(k8s:enc:[a-z]{1,16}:v\d{1,3}:[^:\s]{1,253}+:)(?=[^\s\"'`)\]])[\s\S]*+"),
    build_prefix_rule(r"(azhzOmVuYz)[A-Za-z0-9+/=_-]++"),
)


def is_object_name(text: str) -> bool:
    """Return whether the text names a Kubernetes object, as `argocd/sealed-secrets` does."""
    return len(text) <= _CONTEXT_LENGTH and bool(_OBJECT.fullmatch(text))


def is_sentence(text: str, value_start: int, hosts: Container[str] = ()) -> bool:
    """Return whether the text at `value_start`, behind a name like a secret's, is not a value.

    The name of one of the `hosts`, such as `vault-secrets1`, can end like a secret's too.
    """
    before = text[max(0, value_start - _CONTEXT_LENGTH) : value_start].rpartition("\n")[2]
    tokens = text[value_start : value_start + _CONTEXT_LENGTH].partition("\n")[0].split(" ")
    subject = before.removesuffix(": ")
    opening = " ".join(tokens[:2]).rstrip(_PUNCTUATION)
    if subject == before or not opening.strip():
        return False
    last_word = subject.rpartition(" ")[2]
    if is_suite_phrase(f"{last_word}: {opening}") or _is_planned_request(tokens, hosts):
        return True
    if _ENDS_WITH_OBJECT.search(subject) or last_word in hosts:
        return _describes_object(subject, tokens)
    return not _BARE_KEY.fullmatch(subject) and _continues_sentence(subject, tokens)


def _continues_sentence(subject: str, tokens: list[str]) -> bool:
    """Return whether the words after a colon go on with the sentence before it."""
    # Go joins the causes of an error with colons: `failed to get token: connection refused`.
    if _ENDS_WITH_TOKEN_IN_PROSE.search(subject) and starts_like_sentence(tokens[0]):
        return True
    # The API's error starts with the resource: `secret "default/csi": secrets "csi" not found`.
    if _API_ERROR_ABOUT_SECRET.match(" ".join(tokens[:4])):
        return True
    if len(tokens) < 2:
        return False
    if _QUANTITY.fullmatch(tokens[0]):
        return _is_ordinary_word(tokens[1])
    opening = " ".join(tokens[:2]).rstrip(_PUNCTUATION)
    return _is_ordinary_word(tokens[0]) and " " in opening and is_suite_phrase(opening)


def starts_like_sentence(first_word: str) -> bool:
    """Return whether the word can begin the cause of an error, as `connection` or `401` can."""
    word = _END_OF_MESSAGE.sub("", first_word)
    return _is_ordinary_word(word) or bool(_ERROR_SOURCE.fullmatch(word))


def _is_planned_request(tokens: list[str], hosts: Container[str]) -> bool:
    """Return whether the words start like a request in a plan: `HOST $ …` or `bastion -> …`."""
    return tokens[1:2] in (["$"], ["->"]) and (tokens[0] == "bastion" or tokens[0] in hosts)


def _describes_object(name: str, tokens: list[str]) -> bool:
    """Return whether the words start like a description. People make passwords of such words."""
    first = tokens[0].strip(_PUNCTUATION)
    if _PASSWORD.search(name):
        return len(tokens) > 1 and _is_ordinary_word(first)
    return (
        _is_ordinary_word(first)
        or bool(_STATUS_WORD.fullmatch(first))
        or is_suite_phrase(tokens[0])
    )


def _is_ordinary_word(word: str) -> bool:
    """Return whether it is a small quantity or one of the suite's own words."""
    word = word.strip(_PUNCTUATION)
    return is_suite_word(word) or bool(_QUANTITY.fullmatch(word))


def hide_secret_fields(text: str) -> str:
    """Hide the values of name/value pairs, XML elements and columns that have secret-like names."""
    text = _SECRET_XML_ELEMENT.sub(_hide_element, _hide_name_value_pairs(text))
    for separator, header_pattern in _HEADER_PATTERNS.items():
        text = _hide_secret_columns(text, separator, header_pattern)
    return text


def _hide_element(match: re.Match[str]) -> str:
    """Hide an element's text. Our own placeholders, such as `<token>`, are not elements."""
    closed = match.string.startswith("</", match.end())
    starts_with_value = match[0][len(match[1])] not in " `'\",.;:)"
    is_placeholder = not (closed or starts_with_value) and is_suite_text(match[1])
    return match[0] if is_placeholder else match[1] + REDACTED_MARKER


def _hide_name_value_pairs(text: str) -> str:
    """Redact each `value` field whose accompanying `name` field suggests a secret."""
    values = list(_VALUE_FIELD.finditer(text))
    starts = [value.start() for value in values]
    spans = {
        value.span("word") if value["word"] else (value.end("q"), value.end())
        for begin, end in _list_search_ranges(values)
        for name in _SECRET_NAME_FIELD.finditer(text, begin, end)
        if (value := _find_value_for_name(text, name, values, starts))
    }
    parts, position = [], 0
    for begin, end in sorted(spans):
        parts += [text[position:begin], REDACTED_MARKER]
        position = end
    return "".join(parts) + text[position:]


def _list_search_ranges(values: Sequence[re.Match[str]]) -> Iterator[tuple[int, int]]:
    """Yield non-overlapping ranges of text around the values, in which their names can occur."""
    begin, end = 0, 0
    for value in values:
        first, last = (
            max(0, value.start() - _NAME_SEARCH_DISTANCE),
            value.end() + _NAME_SEARCH_DISTANCE,
        )
        if first > end:
            yield begin, end
            begin = first
        end = max(end, last)
    yield begin, end


def _find_value_for_name(
    text: str, name: re.Match[str], values: Sequence[re.Match[str]], starts: Sequence[int]
) -> re.Match[str] | None:
    """Return the value that belongs to a name: the next one in its object, or else the previous."""
    after = bisect_left(starts, name.end())
    if after < len(values) and _is_same_field(text, name.end(), starts[after]):
        return values[after]
    before = bisect_left(starts, name.start()) - 1
    if before >= 0 and _is_same_field(text, values[before].end(), name.start()):
        return values[before]
    return None


def _is_same_field(text: str, begin: int, end: int) -> bool:
    """Return whether two positions are close, with no object boundary or name in between."""
    if not 0 <= end - begin <= _MAX_FIELD_GAP:
        return False
    return not _OBJECT_BOUNDARY.search(text, begin, end) and not _ANY_NAME_FIELD.search(
        text, begin, end
    )


def _hide_secret_columns(text: str, separator: str, header_pattern: re.Pattern[str]) -> str:
    """Redact the table columns in the text whose headers suggest a secret."""
    parts, position = [], 0
    for header in header_pattern.finditer(text):
        cells = _split_cells(header[0], separator)[::2]
        columns = [
            index for index, cell in enumerate(cells) if _SECRET_COLUMN.fullmatch(cell.strip())
        ]
        if header.end() < position or not columns:
            continue
        end = text.find("\n\n", header.end())
        end = len(text) if end < 0 else end
        rows = text[header.end() : end].split("\n")
        parts += [text[position : header.end()], "\n".join(_hide_cells(rows, separator, columns))]
        position = end
    return "".join(parts) + text[position:]


def _split_cells(row: str, separator: str) -> list[str]:
    """Split a table row into alternating cells and separators."""
    return _COLUMN_GAP.split(row) if separator == "gap" else re.split(f"([{separator}])", row)


def _hide_cells(rows: Sequence[str], separator: str, columns: Sequence[int]) -> Iterator[str]:
    """Yield the table rows with the given columns redacted, except for harmless cells."""
    for row in rows:
        parts = _split_cells(row, separator)
        for index in (2 * column for column in columns):
            if index < len(parts) and not _HARMLESS_CELL.fullmatch(cell := parts[index].strip()):
                parts[index] = parts[index].replace(cell, REDACTED_MARKER)
        yield "".join(parts)


def get_secret_kind_line(text: str) -> str:
    """Return `SECRET_KIND_LINE` if the text holds a Secret, and an empty string otherwise."""
    return SECRET_KIND_LINE if "Secret" in text and _SECRET_KIND.search(text) else ""


def hide_secret_objects(text: str) -> str:
    """Hide the values under `data` and `stringData` if the text contains a Secret.

    This also hides the data of a ConfigMap in the same text.
    """
    return _hide_yaml_data(_hide_json_data(text)) if get_secret_kind_line(text) else text


def _hide_json_data(text: str) -> str:
    """Redact the values in the data maps of Kubernetes Secrets printed as JSON."""
    parts, position = [], 0
    while opening := _JSON_MAP.search(text, position):
        parts.append(text[position : opening.end()])
        position, quote = opening.end(), rf"(?<!\\){re.escape(opening['q'])}"
        for match in re.compile(rf"{quote}[\s\S]*?{quote}(\s{{0,8}}:)?|(\}})").finditer(
            text, position
        ):
            key, closing = match.groups()
            hidden = opening["q"] + REDACTED_MARKER + opening["q"]
            parts += [text[position : match.start()], match[0] if key or closing else hidden]
            position = match.end()
            if closing:
                break
        else:
            # The output ends inside the map, so the rest is dropped.
            position = len(text)
    return "".join(parts) + text[position:]


def _hide_yaml_data(text: str) -> str:
    """Redact the values in the data maps of Kubernetes Secrets printed as YAML."""
    lines: list[str] = []
    outer = inner = None  # the indentation of `data:` and of its keys
    for row in text.split("\n"):
        depth = len(row) - len(row.lstrip(" \t"))
        if not row.strip():
            lines.append(row)
        elif outer is None or depth <= outer:
            outer, inner = depth if _YAML_MAP.fullmatch(row) else None, None
            lines.append(row)
        elif depth == (inner := inner or depth) and (key := _YAML_KEY.fullmatch(row)):
            lines.append(f"{key[1]} {REDACTED_MARKER}")
        elif lines[-1].strip() != REDACTED_MARKER:
            lines.append(f"{row[:depth]}{REDACTED_MARKER}")
    return "\n".join(lines)
