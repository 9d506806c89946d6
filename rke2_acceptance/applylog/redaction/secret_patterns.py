"""Rules for secrets that are recognized by their shape: tokens, hashes, options and sentences."""

import re

from rke2_acceptance.applylog.redaction.secret_names import QUOTE_PATTERN, REDACTED_MARKER

# These tokens are recognized by their issuers' prefixes.
_VENDOR_TOKEN = re.compile(
    # A JSON Web Token, also where a terminal wrapped it.
    r"\b(?:eyJ[\w-]++(?:\n[\w-]{16,}+)*+\.[\w-]++(?:\n[\w-]{16,}+)*+"
    r"(?:\.[\w-]*+(?:\n[\w-]{16,}+(?![\w-]*[ \t:=]))*+)*+"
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
    r"(?:[ \t]{1,4}(?:for|of)[ \t]{1,4}[^\s:]{1,64})?(?:[ \t]{1,4}(?:file|value|string|text))?"
    r"(?:[ \t]{1,4}(?:is|was)|[ \t]{0,4}:)?[ \t]{1,4}"
)

_NOT_REDACTED = r"(?!\[redacted\])"


def _build_prefix_rule(pattern: str, suffix: str = "") -> tuple[re.Pattern[str], str]:
    """Return a rule that hides the text between the pattern's first group and `suffix`."""
    return re.compile(f"{pattern}{suffix}"), rf"\g<1>{REDACTED_MARKER}{suffix}"


_PROSE_RULES = (
    _build_prefix_rule(
        rf"(?i)(\b(?:pass(?:word|wd|phrase)|token){_CONNECTING_WORDS}){_RANDOM_LOOKING_WORD}"
    ),
    # Names of Secrets are in lower case.
    _build_prefix_rule(
        rf"(\b[Ss]ecret{_CONNECTING_WORDS})(?=[\w~+.=-]{{0,64}}?[A-Z])(?=[\w~+.=-]{{0,64}}?[a-z]){_RANDOM_LOOKING_WORD}"
    ),
    _build_prefix_rule(
        rf"(?i)(\bsecret[ \t]{{1,4}}value[ \t]{{1,4}}(?:(?:is|was)[ "
        rf"\t]{{1,4}})?){_NOT_REDACTED}\S++"
    ),
    _build_prefix_rule(
        r"(?i)(\b(?:pass(?:word|wd|phrase)|identified(?:[ \t]{1,4}with[ \t]{1,4}\S{1,64})?"
        rf"[ \t]{{1,4}}by)[ "
        rf"\t]{{1,4}}(?P<q>{QUOTE_PATTERN})){_NOT_REDACTED}(?:(?!(?P=q))[^\n]){{1,512}}"
    ),
)

_OTHER_ARGUMENTS = r"(?:[ \t]++(?!-[apw])[^\s|;&]++){0,24}?[ \t]++"
_SECRET_ARGUMENT = rf"{_NOT_REDACTED}[^\s|;&]++"

_OPTION_RULES = (
    # These commands take a password after a short option.
    _build_prefix_rule(
        r"(\b(?:mysql(?:dump|admin|show|check)?|mariadb(?:-dump|-admin)?|sshpass)"
        rf"{_OTHER_ARGUMENTS}-p[ \t]?){_SECRET_ARGUMENT}"
    ),
    _build_prefix_rule(
        r"(\b(?:docker|podman|nerdctl|helm|oras|crane|skopeo|az|oc)(?:[ \t]++[a-z]++){0,3}?"
        rf"[ \t]++login{_OTHER_ARGUMENTS}-p[ \t]++){_SECRET_ARGUMENT}"
    ),
    _build_prefix_rule(rf"(\bredis-cli{_OTHER_ARGUMENTS}-a[ \t]++){_SECRET_ARGUMENT}"),
    _build_prefix_rule(
        rf"(\bldap(?:search|modify|add|delete|passwd|whoami){_OTHER_ARGUMENTS}-w[ "
        rf"\t]?){_SECRET_ARGUMENT}"
    ),
    _build_prefix_rule(rf"(-pass(?:in|out)?[ \t]++pass:){_SECRET_ARGUMENT}"),
)

REDACTION_RULES = (
    # An RKE2 or k3s join token keeps its `K10` prefix. A bootstrap token has no prefix.
    (re.compile(r"K10[0-9a-f]{64}::[^\s\"'\\<>&,;]++"), "K10" + REDACTED_MARKER),
    # The end of a join token whose beginning was shortened.
    _build_prefix_rule(r"(::(?<=[0-9a-f]{4}::)(?:server|node):)(?!\[redacted\])[^\s\"'\\<>&,;]++"),
    (re.compile(r"(?<![A-Za-z0-9.])[a-z0-9]{6}\.[a-z0-9]{16}(?![A-Za-z0-9.])"), REDACTED_MARKER),
    _build_prefix_rule(r"(?i)(token\W{1,8})[0-9a-f]{32}(?![0-9a-f])"),
    (_VENDOR_TOKEN, REDACTED_MARKER),
    _build_prefix_rule(r"(?i)\b(bearer\s{1,4})[A-Za-z0-9._~+/=-]{16,}+"),
    _build_prefix_rule(r"\b([Bb]asic\s{1,4})(?=[a-z]{0,64}[A-Z0-9+/=])[A-Za-z0-9+/]{16,}+={0,2}"),
    _build_prefix_rule(
        rf"({QUOTE_PATTERN}auth{QUOTE_PATTERN}\s{{0,4}}:\s{{0,4}}{QUOTE_PATTERN})[A-Za-z0-9+/=]{{8,}}+"
    ),
    _build_prefix_rule(r"(?i)((?:set-)?cookie2?:[ \t]*+)(?!\[redacted\])[^\r\n]++"),
    # A Ceph key.
    (re.compile(r"(?<![A-Za-z0-9+/])AQ[A-Za-z0-9+/]{36}=="), REDACTED_MARKER),
    # A truncated Ceph key, which is recognizable because keys start with their creation time.
    (
        re.compile(
            r"(?<![A-Za-z0-9+/])AQ[A-D][A-Za-z0-9+/]{9,36}={0,2}(?=\s{0,8}(?:…|\.{3})?\s{0,8}\Z)"
        ),
        REDACTED_MARKER,
    ),
    # Passwords in keepalived, Redis and netrc files.
    _build_prefix_rule(r"(?im)^([ \t]*(?:auth_pass|requirepass|masterauth)[ \t]++)[^\s;]++"),
    _build_prefix_rule(r"(?i)(\blogin[ \t]+\S{1,128}+[ \t]+password[ \t]+)\S++"),
    *_PROSE_RULES,
    *_OPTION_RULES,
    _build_prefix_rule(
        r"(?i)(authorization\\{0,7}[\"']?\s{0,4}[:=]\s{0,4}\\{0,7}[\"']?"
        r"(?:(?:basic|bearer|token|digest|negotiate)\s{1,4})?+)(?!\[redacted\])[^\s\"'\\,]++"
    ),
    _build_prefix_rule(r"(://[^\s/:@\"'<>]{0,256}+:)[^\s/\"'<>]{1,1024}", suffix="@"),
    _build_prefix_rule(r"(://)[A-Za-z0-9_-]{20,256}+", suffix="@"),
    _build_prefix_rule(
        r"(://)(?=[\w-]{0,64}?[0-9])(?=[\w-]{0,64}?[a-z])(?=[\w-]{0,64}?[A-Z])[\w-]{8,256}+",
        suffix="@",
    ),
    # Webhook URLs, which let anyone who knows them post messages.
    _build_prefix_rule(
        r"((?:hooks\.slack\.com/[a-z]{1,16}|discord(?:app)?\.com/api/webhooks"
        r"|\.office\.com/webhook[a-z0-9]{0,4})/)(?!\[redacted\])[^\s\"'<>\\]++"
    ),
    # A Proxmox ticket, and then a password hash.
    _build_prefix_rule(r"(PVE[A-Z]{0,8}:[^\s:]{1,128}:[0-9A-F]{8}::?)[A-Za-z0-9+/=%]{8,}+"),
    _build_prefix_rule(
        r"(\$(?:1|2[abxy]?|5|6|7|y|gy|apr1|scrypt|argon2[a-z]{0,2}|pbkdf2[a-z0-9-]{0,12})\$)"
        r"[A-Za-z0-9./$+=,-]{16,}+"
    ),
    _build_prefix_rule(
        r"(?<!\S)((?:-u|--user|--proxy-user)[ =][\"']?[^\s:\"']{1,128}+:)[^\s\"']++"
    ),
    # After a template error, kubectl dumps the whole object, including a Secret's data.
    (re.compile(r"map\[string\](?:interface ?\{\}|any)\{[^\n]*+"), REDACTED_MARKER),
    # Encrypted values of etcd: the prefix is the evidence, the ciphertext (any bytes) is not.
    _build_prefix_rule(r"(k8s:enc:[a-z]{1,16}:v\d{1,3}:[^:\s]{1,253}+:)(?=[^\s\"'`)\]])[\s\S]*+"),
    _build_prefix_rule(r"(azhzOmVuYz)[A-Za-z0-9+/=_-]++"),
)
"""Pairs of a pattern and its replacement."""
