"""Quotes the last line of a container that has exited with an error, whatever its words.

Nothing says that such a line is an error message. It can be any output of the program, including a
credential that redaction does not recognize, so only its ordinary words are kept.
"""

import re
from collections.abc import Sequence
from typing import Final

from rke2_acceptance.cluster.queries.secrets import without_traceback
from rke2_acceptance.operations.diagnosis.examination.pod_reduction import (
    parse_pod_lines,
    remove_private_parts,
)
from rke2_acceptance.operations.diagnosis.examination.reduction import (
    DecisiveLine,
    Strength,
    format_quote,
)

_MASK: Final = "…"
_MIN_WORDS: Final = 2
"""A line with a single word can be a password that the program has printed."""
_MAX_NAME_PARTS: Final = 3
"""A name with more parts can be a passphrase or a UUID."""
_TRACE: Final = re.compile(r"(?:^\++\S*|\s\++)(?:\s+(?P<command>\S+)|$)")
"""Matches a shell trace, also after a timestamp or with another prompt than the default one."""
_CLOSING_COMMANDS: Final = frozenset({"exit", "return", "false", "rm", "sleep"})
_FIELD: Final = re.compile(r"(?:\S*/)?(?P<name>[\w.-]+): ")
_CREDENTIAL: Final = re.compile(
    r"(?i:(?<![a-z])(?:auth(?:orization|enticat\w+)?|basic|bearer|log(?:ging |ged )?in|pin|pwd?)"
    r"|pass(?:word|wd|phrase|code)?|token|secret|key|psk|credential|cookie|(?<!\S)-[apu])"
    r"s?(?![a-z])[^\s:=]{0,64}[\s:=]+"
)
"""Matches a word after which a credential can follow, however ordinary that looks."""
_STATE: Final = re.compile(
    r"(?:(?:is|was|are|has|been|not|no|file|too|already)\s+){0,4}"
    r"(?:empty|unset|set|absent|given|provided|specified|configured|defined|exists|short|long)\W*"
)
_WORD: Final = re.compile(r"""[^\s"'`()\[\]{}<>,;]+""")
_NUMBER: Final = re.compile(r"(?:v?\d{1,4}(?:[.:/-]\d{1,5}){0,4}(?:%|[a-zA-Z]{1,3})?)[.:]?")
_PART: Final = re.compile(
    r"(?:[A-Z]?[a-z]{1,15}|(?:[A-Z][a-z]{2,11}){2,3}|[A-Z]{1,10}|k[38]s|rke2|IPv[46]|x509|\d{1,5})?"
)
_UNPRONOUNCEABLE: Final = re.compile(r"[b-df-hj-np-tv-xz]{6}", re.IGNORECASE)


@without_traceback
def quote_last_line(texts: Sequence[str]) -> DecisiveLine | None:
    """Return the last line of a log with its token-like words masked, if it may be quoted."""
    lines = list(parse_pod_lines(texts))
    if not lines:
        return None
    line = lines[-1]
    index = len(texts) - line.lines_from_end
    if _TRACE.search(texts[index]) or _TRACE.search(line.text):
        return None
    if not _CLOSING_COMMANDS.issuperset(_list_traced_commands(texts[index + 1 :])):
        # The script went on after this line, and a later command has failed silently.
        return None
    commands = _list_traced_commands(texts[:index])
    field = _FIELD.match(line.text)
    if commands and field and field["name"] != commands[-1]:
        # A traced script also prints its input, such as a chart's values.
        return None
    # Redaction comes first, because it may not recognize a secret that is partly masked.
    quote = _mask_tokens(format_quote(remove_private_parts(line.text)))
    if sum(_MASK not in word for word in quote.split()) < _MIN_WORDS:
        return None
    return DecisiveLine(line.log, quote, Strength.HINT, None, line.lines_from_end)


def _list_traced_commands(texts: Sequence[str]) -> list[str]:
    """Return the names of the commands in the shell traces among these lines."""
    traces = (_TRACE.match(text) for text in texts)
    return [(trace["command"] or "").rpartition("/")[2] for trace in traces if trace]


def _mask_tokens(text: str) -> str:
    """Return the text without what follows a word such as AUTH, and without its unusual words."""
    credential = _CREDENTIAL.search(text)
    if credential and not _STATE.fullmatch(text, credential.end()):
        text = text[: credential.end()] + _MASK
    name, equals, _ = text.partition("=")
    if equals:
        # Nothing shows where an unquoted value ends.
        text = f"{name}={_MASK}"
    return _WORD.sub(lambda word: word[0] if _is_ordinary(word[0]) else _MASK, text)


def _is_ordinary(word: str) -> bool:
    """Return whether it is a short number, or a word, name or path that has only plain parts."""
    if _NUMBER.fullmatch(word):
        return True
    for name in word.removesuffix(f"={_MASK}").rstrip(".:!?").split("/"):
        parts = re.split(r"[-_.:]", name.strip("-"))
        if len(parts) > _MAX_NAME_PARTS or _UNPRONOUNCEABLE.search(name):
            return False
        if not all(map(_PART.fullmatch, parts)):
            return False
    return True
