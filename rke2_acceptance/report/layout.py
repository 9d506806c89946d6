"""Cards and rows as lines of a terminal: at most 100 columns, and no command broken in two."""

from __future__ import annotations

import re
import shutil
from typing import TYPE_CHECKING, Final

from rke2_acceptance.report.cards import is_command

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from rke2_acceptance.report.cards import Card

HANGING: Final = " " * 12
_ROWS: Final = {"seen": 6, "look": 3}
_CARDS: Final = 4
_HEADLINES: Final = 8
_WORD = re.compile(r"\S*`[^`]{1,200}`\S*|\S+")


def width() -> int:
    """The terminal's columns; 100 on a wider one and in a pipe."""
    return max(40, min(100, shutil.get_terminal_size((100, 24)).columns))


def wrapped(margin: str, text: str, *, typed: bool = False) -> list[str]:
    """The text behind its margin; of what may be `typed`, commands stay whole."""
    room = width()
    if len(margin + text) <= room or is_command(text):
        return [margin + text]
    words = _WORD.findall(text) if typed else re.split(r" (?! )", text)
    if typed and "`" not in text and re.search(r" --?\w|ctl ", text):
        words = re.split(r"(?<=;) |(?<=by hand:) ", text)
    lines = [margin + "".join(words[:1])]
    for word in words[1:]:
        if len(lines[-1]) + 1 + len(word) > room:
            lines[-1:] = lines[-1].rstrip(), HANGING + word
        else:
            lines[-1] += f" {word}"
    return lines


def clipped(text: str, room: int) -> str:
    """As much as fits, of what is told whole elsewhere."""
    return text if len(text) <= room else f"{text[: max(0, room - 1)]}…"


def headline(card: Card) -> list[str]:
    """`STOP  B.3  2 nodes hold the VIP`."""
    gap = " " if card.word.endswith(":") else "  "
    return wrapped(card.word + gap, f"{card.about}  {card.headline}".lstrip())


def card_lines(card: Card, *, whole: bool = False) -> Iterator[str]:
    """Headline and rows; of very many rows the first, unless it is wanted whole."""
    yield from headline(card)
    for label, rows in card.rows.items():
        most = len(rows) if whole or card.urgent else _ROWS.get(label, len(rows))
        shown = (
            [*rows[:most], f"and {len(rows) - most} more: see the report"]
            if rows[most + 1 :]
            else rows
        )
        for place, row in enumerate(shown):
            yield from wrapped(f"  {'' if place else label:<8}", row, typed=label == "look")


def answer_lines(
    cards: Sequence[Card], *, whole: bool = False, most: int = _CARDS
) -> Iterator[str]:
    """The worst as cards, the others a line each."""
    most = len(cards) if whole else 1 if cards and cards[0].word == "FROZEN" else most
    for card in cards[:most]:
        yield from card_lines(card, whole=whole)
    for card in cards[most:][:_HEADLINES]:
        yield clipped("  ".join(filter(None, (card.word, card.about, card.headline))), width())
    if more := cards[most + _HEADLINES :]:
        yield f"  and {len(more)} more: see the report"
