"""Cards and rows as lines of a terminal: at most 100 columns, and no command broken in two."""

from __future__ import annotations

import re
import shutil
from typing import TYPE_CHECKING, Final

from rke2_acceptance.inventory.installation import COMMAND
from rke2_acceptance.report.advice import is_command
from rke2_acceptance.report.findings import Omitted, findings_of

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from rke2_acceptance.report.cards import Card

HANGING: Final = " " * 12
_ROWS: Final = 8
_CARDS: Final = 4
_HEADLINES: Final = 8
_HOST_KEY = re.compile(r"\S+ [\w@.-]+ AAAA\S+")
_STEP_COMMAND = re.compile(r"(on [^:]+: |kubectl |sudo )")
_WORD = re.compile(r"\S*`[^`]{1,2000}`\S*|\S+")


def width() -> int:
    """The terminal's columns; 100 on a wider one and in a pipe."""
    return max(40, min(100, shutil.get_terminal_size((100, 24)).columns))


def wrapped(margin: str, text: str, *, typed: bool = False, room: int = 100) -> list[str]:
    """The text behind its margin; of what may be `typed`, commands stay whole."""
    room = min(room, width())
    if len(margin + text) <= room or is_command(text) or _HOST_KEY.fullmatch(text):
        return [margin + text]
    words = _WORD.findall(text) if typed else re.split(r" (?! )", text)
    if typed and "`" not in text and re.search(r" --?\w|ctl ", text):
        steps = re.split(r"(?<=;) |(?<=[:?]) (?=kubectl |sudo |rbd )|(?<=, then) ", text)
        words = [e for step in steps for e in re.split(r"^(on [^:]+:) ", step) if e]
    elif " | " in text and not margin:
        words = [e for part in re.split(r"(?<= \|) ", text) for e in _pieces(part, room)]
    elif own := re.search(rf"(?<= ){re.escape(COMMAND.gates)} -[^`]*$", text):
        # The suite's own command ends the sentence, and must be copied as one line.
        words = [*text[: own.start()].split(), own[0]]
    lines = [margin + "".join(words[:1])]
    for word in words[1:]:
        # A command that is too long for any line stays behind a short word such as `or:`.
        hopeless = len(HANGING + word) > room and len(lines[-1]) <= len(HANGING) + 4
        if len(lines[-1]) + 1 + len(word) > room and not hopeless:
            lines[-1:] = lines[-1].rstrip(), HANGING + word
        else:
            lines[-1] += f" {word}"
    return lines


def _pieces(part: str, room: int) -> list[str]:
    """A part of the header stays together, if a line has room for it."""
    return [part] if len(HANGING + part) <= room else part.split()


def clipped(text: str, room: int) -> str:
    """As much as fits, of what is told whole elsewhere."""
    return text if len(text) <= room else f"{text[: max(0, room - 1)]}…"


def headline(card: Card) -> list[str]:
    """`STOP  B.3  2 nodes hold the VIP`."""
    gap = " " if card.word.endswith(":") else "  "
    return wrapped(card.word + gap, f"{card.about}  {card.headline}".lstrip())


def first(rows: list[str], most: int) -> list[str]:
    """So many rows, each whole, and how many there are besides."""
    hidden = sum(row.number if isinstance(row, Omitted) else 1 for row in rows[most:])
    more = f"and {hidden} more: see the report"
    return [*rows[:most], more] if rows[most + 1 :] else rows


def card_lines(card: Card, most: int | None = _ROWS) -> Iterator[str]:
    """Headline and rows; of more than `most` rows under one label, the first."""
    yield from headline(card)
    label_width = 10 if card.rows.keys() & {"observed", "diagnose", "effects", "re-run"} else 8
    for label, rows in card.rows.items():
        # The steps of the first finding's advice belong together.
        steps = findings_of(card.records[0])[0].look.count("\n") + 1 if label == "look" else 0
        kept = rows
        # A repair that is cut short can do more harm than none.
        if most is not None and not card.urgent and label != "fix" and rows[most + 1 :]:
            # Another finding counts for more than the details of one.
            kept = first([row for row in rows if not row.startswith("- ")], max(most, steps))
        for place, row in enumerate(kept):
            margin = f"  {'' if place else label:<{label_width}}"
            if label in {"diagnose", "fix"} and _STEP_COMMAND.match(row):
                yield margin + row
            else:
                yield from wrapped(margin, row, typed=label in {"look", "diagnose", "fix"})


def answer_lines(
    cards: Sequence[Card], *, room: int, whole: bool = False, most: int = _CARDS
) -> list[str]:
    """The worst as cards, with as many rows as there is room for; the others a line each."""
    if whole:
        return [line for card in cards for line in card_lines(card, None)]
    most = 1 if cards and cards[0].word == "FROZEN" else most
    others = ["  ".join(filter(None, (e.word, e.about, e.headline))) for e in cards[most:]]
    others = [clipped(each, width()) for each in first(others, _HEADLINES)]
    for rows in range(_ROWS, 4 if cards[1:] else 1, -1):
        lines = [line for card in cards[:most] for line in card_lines(card, rows)] + others
        if len(lines) <= room:
            break
    return lines
