"""Lays out cards for a terminal, in at most 100 columns and without breaking a command."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final

from rke2_acceptance.common.messages.text import get_terminal_width, shorten
from rke2_acceptance.common.workstation.installation import COMMAND
from rke2_acceptance.records.applylog.explanations import get_explanations
from rke2_acceptance.records.applylog.findings import get_record_findings
from rke2_acceptance.records.report.cards import CardStatus
from rke2_acceptance.records.report.explanations import NO_SUSPECT
from rke2_acceptance.records.report.findings import HINT_LABELS, OmittedRow, label_steps
from rke2_acceptance.records.standing.commands import is_suite_command
lazy from rke2_acceptance.records.report.cards import Card

HANGING_INDENT: Final = " " * 12
_MAX_ROWS: Final = 8
_MAX_CARDS: Final = 4
_SCREEN_LINES: Final = 39
"""What a screen of 45 lines has left beside the header and the totals."""
_MAX_EFFECTS: Final = 2
_MAX_WARNINGS: Final = 3
_MAX_HEADLINES: Final = 8
_WIDE_LABELS: Final = frozenset(
    {"observed", "examined", "diagnose", "effects", "explains", "re-run", "selector", "warnings"}
)
# A line for known_hosts, or the command that appends one.
_HOST_KEY = re.compile(r"\S+ [\w@.-]+ AAAA\S+|echo .* >> .*")
# A command that a restore prints.
_SSH_COMMAND = re.compile(r"(ssh|bash|unzip|\(umask) .*ssh_config'? .*|(ba)?sh .*\.sh'?")
# A step of the restore drill. Without its last word, the node's name, it would act on any node.
_SEAL_COMMAND = re.compile(r"`?(?:sudo )?/bin/sh \S+\.sh(?: \S+){2,3}")
_SCENARIO_ENTRY = re.compile(r"- \{.*\}")
_STEP_COMMAND = re.compile(r"(on [^:]+: |kubectl |sudo )")
_WORD = re.compile(r"(?:`[^`]{1,2000}`|\S)+")


def wrap_text(
    margin: str, text: str, *, keep_commands: bool = False, max_width: int = 100
) -> list[str]:
    """Wrap text into lines, the first of which starts with the margin.

    The suite's own commands are never broken. With `keep_commands`, other commands are not either.
    """
    max_width = min(max_width, get_terminal_width())
    if len(margin + text) <= max_width or is_suite_command(text) or _HOST_KEY.fullmatch(text):
        return [margin + text]
    words = _WORD.findall(text) if keep_commands else re.split(r" (?! )", text)
    if _SEAL_COMMAND.search(text):
        words = re.findall(rf"{_SEAL_COMMAND.pattern}|{_WORD.pattern}", text)
    elif keep_commands and "`" not in text and re.search(r" --?\w|ctl ", text):
        steps = re.split(r"(?<=;) |(?<=[:?]) (?=kubectl |sudo |rbd )|(?<=, then) ", text)
        words = [part for step in steps for part in re.split(r"^(on [^:]+:) ", step) if part]
    elif " | " in text and not margin:
        parts = re.split(r"(?<= \|) ", text)
        words = [word for part in parts for word in _split_if_too_long(part, max_width)]
    elif command := _find_trailing_suite_command(text):
        words = [*text[: command.start()].split(), command[0]]
    lines = [margin + "".join(words[:1])]
    for word in words[1:]:
        # A command that is too long for any line stays behind a short word such as `or:`.
        stays_on_line = (
            len(HANGING_INDENT + word) > max_width and len(lines[-1]) <= len(HANGING_INDENT) + 4
        )
        if len(lines[-1]) + 1 + len(word) > max_width and not stays_on_line:
            lines[-1:] = lines[-1].rstrip(), HANGING_INDENT + word
        else:
            lines[-1] += f" {word}"
    return lines


def _find_trailing_suite_command(text: str) -> re.Match[str] | None:
    """Return the match for a command of this suite that ends a sentence, if there is one."""
    return re.search(rf"(?<= ){re.escape(COMMAND.gates)} (?:-|run )[^`]*$", text)


def _split_if_too_long(part: str, max_width: int) -> list[str]:
    """Return a part of the header in one piece if it fits on a line, or else as words."""
    return [part] if len(HANGING_INDENT + part) <= max_width else part.split()


def format_headline(card: Card) -> list[str]:
    """Return a card's wrapped first line, such as `STOP  B.3  2 nodes hold the VIP`."""
    gap = " " if card.status in {CardStatus.ALL_PASSED, CardStatus.ADOPTED} else "  "
    return wrap_text(card.label + gap, f"{card.gate_names}  {card.headline}".lstrip())


def limit_rows(rows: list[str], max_rows: int) -> list[str]:
    """Return the first `max_rows` rows and a count of the rest, unless that saves no line."""
    hidden = sum(row.number if isinstance(row, OmittedRow) else 1 for row in rows[max_rows:])
    more = f"and {hidden} more: see the report"
    return [*rows[:max_rows], more] if rows[max_rows + 1 :] else rows


def get_label_width(card: Card) -> int:
    """Return the width of the column that holds the labels of a card's rows."""
    return 10 if any(label in _WIDE_LABELS for label, _ in card.all_rows) else 8


def format_card(card: Card, max_rows: int | None = _MAX_ROWS) -> Iterator[str]:
    """Yield the lines of a card, with about `max_rows` rows at most under each label."""
    yield from format_headline(card)
    label_width, previous_label = get_label_width(card), ""
    for label, rows in card.all_rows:
        for row in rows if max_rows is None else _select_rows(card, label, rows, max_rows):
            margin = f"  {'' if label == previous_label else label:<{label_width}}"
            previous_label = label
            is_step = card.is_health and label in HINT_LABELS and _STEP_COMMAND.match(row)
            if is_step or _SSH_COMMAND.fullmatch(row) or _SCENARIO_ENTRY.fullmatch(row):
                yield margin + row
            else:
                is_sentence = not card.is_health and _find_trailing_suite_command(row)
                keep_commands = label in HINT_LABELS and not is_sentence
                yield from wrap_text(margin, row, keep_commands=keep_commands)


def _select_rows(card: Card, label: str, rows: list[str], max_rows: int) -> list[str]:
    """Return the rows to show under one label when space is limited."""
    if label == "effects" and rows[1:]:
        # While the cause is unknown, the effects are evidence for it.
        most_urgent = f"{rows[0]} (and {len(rows) - 1} more)"
        has_suspect = card.rows.get("suspect", [NO_SUSPECT]) != [NO_SUSPECT]
        return [most_urgent] if has_suspect else limit_rows(rows, _MAX_EFFECTS)
    if label == "warnings":
        return limit_rows(rows, _MAX_WARNINGS)
    findings = [row for row in rows if not row.startswith("- ")]
    if card.status.is_about_undo and label == "observed" and "logged" in card.rows:
        # Every finding of an undo is shown, but the quoted error can replace their details.
        return rows if max_rows == _MAX_ROWS else findings
    # A repair that is cut short can do more harm than none.
    if (
        card.is_urgent
        or card.is_unabridged
        or (card.is_health and label == "fix")
        or any(map(_SCENARIO_ENTRY.fullmatch, rows))
        or not rows[max_rows + 1 :]
    ):
        return rows
    if card.records and not card.is_health:
        # For the same reason, all steps of the first finding's hint are shown.
        steps = label_steps(get_record_findings(card.records[0])[0])
        repairs = [row.fix for row in get_explanations(card.records)] if label == "fix" else []
        # Those of the examination come before them.
        count = len(steps.get(label, ())) + len({step for repair in repairs for step in repair})
        max_rows = max(max_rows, count)
    # Another finding is more important than the details of one.
    return limit_rows(findings, max_rows)


def format_cards(
    cards: Sequence[Card], *, max_lines: int, show_all: bool = False, max_cards: int = _MAX_CARDS
) -> list[str]:
    """Return the worst cards with as many rows as fit, and one line for each of the others."""
    if show_all:
        return [line for card in cards for line in format_card(card, None)]
    max_cards = 1 if cards and cards[0].status is CardStatus.FROZEN else max_cards
    headlines = [
        "  ".join(filter(None, (card.label, card.gate_names, card.headline)))
        for card in cards[max_cards:]
    ]
    headlines = [
        shorten(line, get_terminal_width()) for line in limit_rows(headlines, _MAX_HEADLINES)
    ]
    for max_rows in range(_MAX_ROWS, 4 if cards[1:] else 1, -1):
        lines = [line for card in cards[:max_cards] for line in format_card(card, max_rows)]
        lines += headlines
        if len(lines) <= max_lines:
            return lines
    # The details of a repair that has to wait are not worth a second screen.
    shown = cards[:max_cards]
    if len(lines) > _SCREEN_LINES and shown[1:] and shown[-1].is_deferred:
        return format_cards(cards, max_lines=max_lines, max_cards=len(shown) - 1)
    # The cause of a gate's failure can do without its effects, which the report still has.
    if len(cards) == 1 and cards[0].rows.keys() & {"effects", "logged"} and not cards[0].is_health:
        rows = dict(cards[0].rows)
        for label in ("effects", "since", "examined"):
            if len(lines) > max_lines and label in rows:
                del rows[label]
                lines = list(format_card(replace(cards[0], rows=rows), max_rows))
    return lines
