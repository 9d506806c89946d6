"""Recognizes the words that look generated, as passwords and tokens do.

A program can repeat a secret anywhere in a message, without a name that gives it away. The names
that explain a failure are kept: those of nodes, pods, volumes, images and etcd's members.

Such words are hidden only when something is written. One place then covers every finding, and the
digests of acceptances do not change.

A word looks generated if it has at least 10 characters, and changes between digits and cases more
often than a name does, or mixes digits with letters that cannot be pronounced.
"""

import re
from collections.abc import Callable, Iterable, Iterator
from typing import Final

REDACTED_MARKER: Final = "[redacted]"

_MIN_LENGTH: Final = 10
_MIN_AVERAGE_PART_LENGTH: Final = 3
_MAX_NUMBERS: Final = 2
"""People put up to this many numbers into one word, as in `db01prod2a`."""
_MAX_SHORT_NAME_LENGTH: Final = 12
_MAX_RARE_PAIR_SHARE: Final = 0.25

_WORD: Final = re.compile(rf"(?<![A-Za-z0-9])[A-Za-z0-9]{{{_MIN_LENGTH},}}+")
_PIECE: Final = r"[a-z0-9]*+[A-Z][A-Za-z0-9]*+"
_JOINED_WORD: Final = re.compile(rf"(?<![A-Za-z0-9]){_PIECE}(?>[-+/_#$%&*!@^~?]{{1,2}}+{_PIECE})++")
"""Matches base64, or a password with punctuation. Names and paths rarely have capital letters."""
_PART: Final = re.compile(
    r"[kK]8s|IPv[46]|[xX]509|[vV]\d(?:alpha|beta)\d|[A-Z]?[a-z]+|[A-Z]+(?![a-z])|\d+"
)
_RARE_PAIR: Final = re.compile(
    r"(?!tw|mb|[cnr]k)(?=[jqxz][a-z]|[a-z][jqz]|[^aeiouy\d][bfkvwx]|[bfgkvw][^aeiouylrs\d]"
    r"|[cdhmpt][cdgmnp]|(?<!k)\d[a-z])"
)
"""Matches before two characters that seldom follow each other in a name, except in `k8s`."""
_IDENTIFIER: Final = re.compile(
    # An address, a container, a part of a UID, an etcd member, a commit or a digest.
    r"(?:0x)?[0-9a-f]{10,16}|[0-9a-f]{40}|[0-9a-f]{64}|(?<=-[0-9A-F]{4}-)[0-9A-F]{12}"
    # The end of a name. In a long pod name, no hyphen separates the hash from the suffix.
    r"|(?<=-)(?:[a-z0-9]{10,12}|[bcdfghjklmnpqrstvwxz2456789]{13,15}|[0-9a-f]{17})"
    # The hash in the name of a pod of Longhorn, Rook or the upgrade controller.
    r"|(?:(?<=instance-manager-)|(?<=-osd-prepare-)|(?<=-with-))[0-9a-f]{12}[a-z0-9]{0,25}"
    # A network interface.
    r"|(?:cali|lxc|veth|enx)[0-9a-f]{7,12}|en(?:(?:np|[Popsfduv])\d{1,5}){2,6}"
    # A field whose short words each have a vowel, such as `dbSizeInUse`.
    r"|[A-Za-z][a-z]++(?>[AEIOU][a-z]++|[A-Z](?=[a-z]{0,3}[aeiouy])[a-z]++)++"
)
_REST_OF_DNS_NAME: Final = re.compile(
    r"[A-Za-z0-9-]{0,63}+(?:\.[a-z0-9-]{1,63}+){0,8}\.[a-z]{2,12}+(?![\w@-])"
)
_DEVICE_PREFIX: Final = re.compile(r"(?<![\w./-])/dev/(?!shm/)[\w./:-]*+\Z")
_MAX_DEVICE_LENGTH: Final = 200

_UNBROKEN_TEXT: Final = re.compile(r"""[^\s'"\\]{12,}""")
_RARE_PUNCTUATION: Final = frozenset("!#$%&()*+;<>?[]^`{|}~")
_MIN_PASSWORD_PARTS: Final = 5

_known_names: set[str] = set()
_known_words: set[str] = set()
_noted_words: set[str] = set()


def declare_names(names: Iterable[str]) -> None:
    """Keep the words of these names, such as those of nodes, even if they look generated."""
    for name in names:
        _known_names.add(name)
        _known_words.update(_WORD.findall(name))


def is_declared_name(text: str) -> bool:
    """Return whether the text is known to be a name, such as that of a node."""
    return text in _known_names


def hide_random_words(text: str) -> str:
    """Return the text with a marker in place of each word that looks generated."""
    text = _JOINED_WORD.sub(lambda run: REDACTED_MARKER if _is_random_run(run) else run[0], text)
    return _WORD.sub(lambda word: REDACTED_MARKER if _is_random_word(word) else word[0], text)


def list_random_words(text: str) -> Iterator[str]:
    """Yield each word that `hide_random_words` would hide."""
    yield from (run[0] for run in _JOINED_WORD.finditer(text) if _is_random_run(run))
    yield from (word[0] for word in _WORD.finditer(text) if _is_random_word(word))


def list_passwords(text: str) -> Iterator[str]:
    """Yield the words that mix cases and punctuation in short parts, as generated passwords do.

    A regular expression can look the same, so this suits only texts that need not stay readable.
    """
    for word in _UNBROKEN_TEXT.findall(text):
        parts = _PART.findall(word)
        kinds = len(_RARE_PUNCTUATION.intersection(word))
        is_mixed = word not in {word.lower(), word.upper()} and len(parts) >= _MIN_PASSWORD_PARTS
        has_digit = any(map(str.isdigit, parts))
        if is_mixed and kinds + has_digit > 1 and _are_short(parts) and "://" not in word:
            yield word


def note_random_words(text: str) -> None:
    """Remember the words of a log line or a message that look generated."""
    _noted_words.update(list_random_words(text))


def hide_noted_words(text: str) -> str:
    """Return the text without the noted words. Others, such as fingerprints, are evidence."""
    if not _noted_words:
        return text

    def hide(match: re.Match[str], is_random: Callable[[re.Match[str]], bool]) -> str:
        if match[0] in _noted_words and is_random(match):
            return REDACTED_MARKER
        # The letter of an escape, such as `\n`, is not a part of the word.
        if match[0][1:] in _noted_words and match.string.endswith("\\", 0, match.start()):
            return match[0][0] + REDACTED_MARKER
        return match[0]

    text = _JOINED_WORD.sub(lambda run: hide(run, _is_random_run), text)
    return _WORD.sub(lambda word: hide(word, _is_random_word), text)


def _is_random_run(run: re.Match[str]) -> bool:
    """Return whether pieces that punctuation joins look generated when they are taken together."""
    parts = _PART.findall(run[0])
    is_random = not run[0].isupper() and sum(map(len, parts)) >= _MIN_LENGTH and _are_short(parts)
    return is_random and not _names_host_or_device(run)


def _is_random_word(word: re.Match[str]) -> bool:
    """Return whether a word looks generated, and is not known to be a name."""
    if word[0] in _known_words or _IDENTIFIER.fullmatch(word.string, *word.span()):
        return False
    return _looks_generated(word[0]) and not _names_host_or_device(word)


def _names_host_or_device(word: re.Match[str]) -> bool:
    """Return whether the word begins a DNS name, or is in a path below `/dev/`."""
    text, start = word.string, word.start()
    if _DEVICE_PREFIX.search(text, max(0, start - _MAX_DEVICE_LENGTH), start):
        return True
    # Some tokens have dots too, but they mix cases.
    has_one_case = word[0].islower() or word[0].isupper()
    is_first = not text.endswith(".", 0, start)
    return has_one_case and is_first and bool(_REST_OF_DNS_NAME.match(text, word.end()))


def _looks_generated(word: str) -> bool:
    """Return whether a word changes between digits and cases more often than a name does."""
    parts = _PART.findall(word)
    if sum(map(str.isdigit, parts)) > _MAX_NUMBERS:
        return True
    if len(word) <= _MAX_SHORT_NAME_LENGTH:
        return not word.islower() and _are_short(parts)
    return _are_short(parts) or _is_unpronounceable(word)


def _is_unpronounceable(word: str) -> bool:
    """Return whether digits and letters of one case follow each other as they do in few names."""
    if word.isalpha() or not (word.islower() or word.isupper()):
        return False
    return len(_RARE_PAIR.findall(word.lower())) >= _MAX_RARE_PAIR_SHARE * len(word)


def _are_short(parts: list[str]) -> bool:
    """Return whether the parts of a word are on average too short to be words themselves."""
    return sum(map(len, parts)) < _MIN_AVERAGE_PART_LENGTH * len(parts)
