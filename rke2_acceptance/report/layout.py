"""Cards and rows as lines of a terminal: at most 100 columns, and no command broken in two."""

from __future__ import annotations

import re
import shutil
from typing import TYPE_CHECKING, Final

from rke2_acceptance.inventory.installation import COMMAND
from rke2_acceptance.report.advice import is_suite_command
from rke2_acceptance.report.findings import OmittedRow, get_record_findings

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from rke2_acceptance.report.cards import Card

HANGING_INDENT: Final = " " * 12
_MAX_ROWS: Final = 8
_MAX_CARDS: Final = 4
_MAX_HEADLINES: Final = 8
_HOST_KEY = re.compile(r"\S+ [\w@.-]+ AAAA\S+")
_STEP_COMMAND = re.compile(r"(on [^:]+: |kubectl |sudo )")
_WORD = re.compile(r"\S*`[^`]{1,2000}`\S*|\S+")


def get_terminal_width() -> int:
    """The terminal's columns; 100 on a wider one and in a pipe."""
    return max(40, min(100, shutil.get_terminal_size((100, 24)).columns))


def wrap_text(
    margin: str, text: str, *, keep_commands: bool = False, max_width: int = 100
) -> list[str]:
    """The text behind its margin; of what may be `keep_commands`, commands stay whole."""
    max_width = min(max_width, get_terminal_width())
    if len(margin + text) <= max_width or is_suite_command(text) or _HOST_KEY.fullmatch(text):
        return [margin + text]
    words = _WORD.findall(text) if keep_commands else re.split(r" (?! )", text)
    if keep_commands and "`" not in text and re.search(r" --?\w|ctl ", text):
        steps = re.split(r"(?<=;) |(?<=[:?]) (?=kubectl |sudo |rbd )|(?<=, then) ", text)
        words = [e for step in steps for e in re.split(r"^(on [^:]+:) ", step) if e]
    elif " | " in text and not margin:
        words = [
            e for part in re.split(r"(?<= \|) ", text) for e in _split_if_too_long(part, max_width)
        ]
    elif own := re.search(rf"(?<= ){re.escape(COMMAND.gates)} -[^`]*$", text):
        # The suite's own command ends the sentence, and must be copied as one line.
        words = [*text[: own.start()].split(), own[0]]
    lines = [margin + "".join(words[:1])]
    for word in words[1:]:
        # A command that is too long for any line stays behind a short word such as `or:`.
        hopeless = (
            len(HANGING_INDENT + word) > max_width and len(lines[-1]) <= len(HANGING_INDENT) + 4
        )
        if len(lines[-1]) + 1 + len(word) > max_width and not hopeless:
            lines[-1:] = lines[-1].rstrip(), HANGING_INDENT + word
        else:
            lines[-1] += f" {word}"
    return lines


def _split_if_too_long(part: str, max_width: int) -> list[str]:
    """A part of the header stays together, if a line has room for it."""
    return [part] if len(HANGING_INDENT + part) <= max_width else part.split()


def truncate_text(text: str, max_width: int) -> str:
    """As much as fits, of what is told whole elsewhere."""
    return text if len(text) <= max_width else f"{text[: max(0, max_width - 1)]}…"


def format_headline(card: Card) -> list[str]:
    """`STOP  B.3  2 nodes hold the VIP`."""
    gap = " " if card.status.endswith(":") else "  "
    return wrap_text(card.status + gap, f"{card.gate_names}  {card.headline}".lstrip())


def limit_rows(rows: list[str], max_rows: int) -> list[str]:
    """So many rows, each whole, and how many there are besides."""
    hidden = sum(row.number if isinstance(row, OmittedRow) else 1 for row in rows[max_rows:])
    more = f"and {hidden} more: see the report"
    return [*rows[:max_rows], more] if rows[max_rows + 1 :] else rows


def format_card(card: Card, max_rows: int | None = _MAX_ROWS) -> Iterator[str]:
    """Headline and rows; of more than `max_rows` rows under one label, the first."""
    yield from format_headline(card)
    label_width = 10 if card.rows.keys() & {"observed", "diagnose", "effects", "re-run"} else 8
    for label, rows in card.rows.items():
        # The steps of the first finding's advice belong together.
        steps = (
            get_record_findings(card.records[0])[0].hint.count("\n") + 1 if label == "look" else 0
        )
        kept = rows
        # A repair that is cut short can do more harm than none.
        if max_rows is not None and not card.is_urgent and label != "fix" and rows[max_rows + 1 :]:
            # Another finding counts for more than the details of one.
            kept = limit_rows(
                [row for row in rows if not row.startswith("- ")], max(max_rows, steps)
            )
        for place, row in enumerate(kept):
            margin = f"  {'' if place else label:<{label_width}}"
            if label in {"diagnose", "fix"} and _STEP_COMMAND.match(row):
                yield margin + row
            else:
                yield from wrap_text(
                    margin, row, keep_commands=label in {"look", "diagnose", "fix"}
                )


def format_cards(
    cards: Sequence[Card], *, max_lines: int, show_all: bool = False, max_cards: int = _MAX_CARDS
) -> list[str]:
    """The worst as cards, with as many rows as there is room for; the others a line each."""
    if show_all:
        return [line for card in cards for line in format_card(card, None)]
    max_cards = 1 if cards and cards[0].status == "FROZEN" else max_cards
    others = [
        "  ".join(filter(None, (e.status, e.gate_names, e.headline))) for e in cards[max_cards:]
    ]
    others = [
        truncate_text(each, get_terminal_width()) for each in limit_rows(others, _MAX_HEADLINES)
    ]
    for rows in range(_MAX_ROWS, 4 if cards[1:] else 1, -1):
        lines = [line for card in cards[:max_cards] for line in format_card(card, rows)] + others
        if len(lines) <= max_lines:
            break
    return lines
