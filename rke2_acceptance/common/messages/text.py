"""Helpers for messages that sanitize untrusted text and format counts, names and durations.

Errors suggest a spelling only for ids, checks and options, because most other guesses are wrong.
"""

import re
import shutil
from collections.abc import Callable, Iterable, Sequence
from datetime import timedelta
from difflib import get_close_matches

from rke2_acceptance.common.messages.plain_values import is_plain_value

_MAX_COMPARED_LENGTH = 60
_MAX_SUGGESTIONS = 8

MAX_ARGUMENT_LENGTH = 60

_prefix_redactors: list[Callable[[str, int], tuple[str, bool]]] = []

_OBJECT_NAME = re.compile(
    r"(?<![\w/.-])(?!(?:Get|Head|Post|Put|Patch|Delete) )"
    r"(?:[A-Z][a-z][A-Za-z]{1,40}/[a-z][\w./-]{0,100}"
    r"|(?:[A-Z][a-z][\w.]{1,80}|[a-z]{2,40}s(?:\.[a-z0-9.]{1,60})?|secret|configmap|volume|pod)"
    r' \\?"[a-z0-9][\w.:-]{0,100}\\?")'
)
"""Matches a Kubernetes object in an error, such as `StatefulSet/logs` or `secrets "key"`."""
_FATAL_MARKER = re.compile(r"(?i)(?:(?<![\w-])|(?<=\\n))fatal: ")
_ERROR_MARKER = re.compile(r"(?i)(?:(?<![\w-])|(?<=\\n))(?<!rpc )error: (?!desc = )")
_ADVICE_START = re.compile(r"(?<!:)(?:\n\n|\\n\\n)")
"""Matches an empty line, after which a command only gives general advice."""


def register_redactor(redact_prefix: Callable[[str, int], tuple[str, bool]]) -> None:
    """Redact with this function before a text is shortened or its lines are joined.

    Output is redacted when it is written, but by then half of a secret is no longer recognizable.
    """
    _prefix_redactors.append(redact_prefix)


def redact_start(text: str, length: int) -> str:
    """Return the text without secrets. Text far beyond `length` is replaced with an ellipsis."""
    if not text:  # This includes the placeholder that `--plan` has for a host's text.
        return text
    for redact_prefix in _prefix_redactors:
        text, is_complete = redact_prefix(text, length)
        text += "" if is_complete else "…"
    return text


def get_terminal_width() -> int:
    """Return the terminal's width, limited to between 40 and 100 columns. A pipe has 100."""
    return max(40, min(100, shutil.get_terminal_size((100, 24)).columns))


def shorten(text: str, limit: int) -> str:
    """Return at most `limit` characters, counting the ellipsis. Secrets are removed first."""
    if len(text) > limit:
        text = redact_start(text, limit)
    return text if len(text) <= limit else f"{text[: max(0, limit - 1)]}…"


def join_lines(text: str, limit: int) -> str:
    """Return the text with single spaces. Secrets are removed first, as in `redact_start`."""
    line = " ".join(text.split())
    return line if line == text.strip() else " ".join(redact_start(text, limit).split())


def sanitize(text: str, limit: int) -> str:
    """Escape the control characters in a text and truncate it to `limit` characters.

    The result is a single line. An ellipsis marks a truncation. Secrets are removed first.
    """
    if len(text) > limit or not text.isprintable():
        text = redact_start(text, limit)
    safe = "".join(char if char.isprintable() else ascii(char)[1:-1] for char in text[: limit + 1])
    return safe[:limit] + "…" if len(safe) > limit else safe


def quote_argument(word: str) -> str:
    """Return a word from the command line in backticks, shortened and safe to print."""
    if not is_plain_value(word):
        return "a value that may be a secret"
    return f"`{sanitize(word, MAX_ARGUMENT_LENGTH)}`"


def format_count(count: int, noun: str) -> str:
    """Format a count with a singular or plural noun, as in `1 gate` or `2 gates`."""
    return f"{count} {noun}{'' if count == 1 else 's'}"


def format_times(count: int) -> str:
    """Format a number of repetitions as `once`, `twice` or `3 times`."""
    return {1: "once", 2: "twice"}.get(count, f"{count} times")


def format_omitted(count: int) -> str:
    """Return the words for the items that a list leaves out, which `is_abbreviated` recognizes."""
    return f"{count} more"


def format_first_names(names: Iterable[str], max_names: int) -> str:
    """List at most `max_names` names and count the rest, as in `a, b and 3 more`."""
    all_names = list(names)
    omitted = len(all_names) - max_names
    return ", ".join(all_names[:max_names]) + (
        f" and {format_omitted(omitted)}" if omitted > 0 else ""
    )


def join_abbreviated(items: Sequence[str]) -> str:
    """Join items as `a, b and c`. Of more than five, name four and count the rest."""
    *first, last = [*items[:4], format_omitted(len(items) - 4)] if items[5:] else items
    return f"{', '.join(first)} and {last}" if first else last


def is_abbreviated(text: str) -> bool:
    """Return whether the text was shortened, or only counts some of the items of a list."""
    return "…" in text or format_omitted(0) in re.sub(r"\d+", "0", text)


def count_and_name(names: Iterable[str], noun: str) -> str:
    """Return a phrase such as `2 Plans (a and b)` or `no Plan`."""
    ordered = sorted(names)
    if not ordered:
        return f"no {noun}"
    return f"{format_count(len(ordered), noun)} ({join_abbreviated(ordered)})"


def format_duration(duration: float | timedelta) -> str:
    """Format a measured time, as in `250 ms`, `4.2 s`, `3 min 05 s` or `9 h 12 min`."""
    seconds = duration.total_seconds() if isinstance(duration, timedelta) else duration
    if seconds < 1:
        return f"{round(seconds * 1000)} ms"
    if seconds < 60:
        return f"{seconds:.1f} s"
    if seconds < 3600:
        minutes, rest = divmod(round(seconds), 60)
        return f"{minutes} min {rest:02d} s"
    hours, minutes = divmod(int(seconds // 60), 60)
    return f"{hours} h {minutes:02d} min"


def format_age(age: float | timedelta) -> str:
    """Format a time roughly, in the largest unit that fits at least twice, as in `3 hours`."""
    seconds = age.total_seconds() if isinstance(age, timedelta) else age
    for unit, size in (("days", 86400), ("hours", 3600), ("minutes", 60)):
        if seconds >= 2 * size:
            return f"{seconds // size:.0f} {unit}"
    # Clocks differ, so something can seem to have happened in the future.
    return format_count(max(0, round(seconds)), "second")


def suggest_names(word: str, choices: Sequence[str]) -> str:
    """Return `Did you mean a or b? ` for the names that contain the word or resemble it, or ""."""
    stem = word.lower().strip("*-").removesuffix("s")
    matches = [name for name in choices if len(stem) > 2 and stem in name.lower()]
    if not matches and (similar := find_similar(word, choices)):
        matches = [similar]
    if not matches:
        return ""
    *others, last = matches[:_MAX_SUGGESTIONS]
    return f"Did you mean {', '.join(others)} or {last}? " if others else f"Did you mean {last}? "


def find_similar(word: str, choices: Iterable[str], cutoff: float = 0.6) -> str | None:
    """Return the choice that is most like the word, ignoring case, or None if none is close."""
    by_lowercase = {choice.lower(): choice for choice in choices}
    matches = get_close_matches(word[:_MAX_COMPARED_LENGTH].lower(), by_lowercase, 1, cutoff)
    return by_lowercase[matches[0]] if matches else None


def elide_error(text: str, limit: int, head_percent: int = 40) -> str:
    """Shorten a redacted error like `elide_middle`, but keep the first object that it names."""
    shortened = elide_middle(text, limit, head_percent)
    name = _OBJECT_NAME.search(text) if len(text) > limit else None
    if name is None or name[0] in drop_cut_words(shortened):
        return shortened
    head = text[: min(name.start(), limit // 6)].rpartition(" ")[0]
    rest = elide_middle(text[name.start() :], limit - len(head) - len(" … "), head_percent=55)
    return f"{head} … {rest}"


def elide_around_error(text: str, limit: int, head_percent: int = 40) -> str:
    """Shorten a redacted text like `elide_error`, but keep what surrounds `fatal:` or `error:`.

    Git and Helm state their error between their callers' prefixes and their own closing advice.
    Git gives some reasons on the line before it.
    """
    line = " ".join(text.split())
    shortened = elide_error(line, limit, head_percent)
    marker = _FATAL_MARKER.search(text) or _ERROR_MARKER.search(text)
    if len(line) <= limit or marker is None:
        return shortened
    before = " ".join(text[: marker.start()].split())
    error = " ".join(_ADVICE_START.split(text[marker.start() :], maxsplit=1)[0].split())
    share = limit // 3
    if f"{before[-share // 2 :]} {error[:share]}".strip() in shortened:
        return shortened
    error = elide_error(error, limit - min(len(before), share) - 1, head_percent=60)
    return f"{elide_error(before, limit - len(error) - 1, head_percent=30)} {error}".strip()


def drop_cut_words(text: str) -> str:
    """Return a shortened text without the parts of words that touch an ellipsis."""
    return re.sub(r"(?<!\S)\S*…\S*", "…", text)


def elide_middle(text: str, limit: int, head_percent: int = 40) -> str:
    """Return at most `limit` characters, from the text's beginning and from its end."""
    if len(text) <= limit:
        return text
    head = limit * head_percent // 100
    return f"{text[:head]}…{text[head + 1 - limit :]}"


def split_names(text: str) -> tuple[str, ...]:
    """Return the names in a comma-separated list."""
    return tuple(filter(None, text.split(", ")))


def mentions_all(text: str, where: str) -> bool:
    """Return whether the text mentions every name in the comma-separated list `where`.

    A name that appears only as part of a path or of a longer name does not count.
    """
    return all(
        name in text and re.search(rf"(?<![\w/-]){re.escape(name)}(?![\w-])", text)
        for name in split_names(where)
    )
