"""Reads the first card in the suite's console output, and compares it with what it must say."""

import re
from dataclasses import dataclass
from typing import Final

from machines import topology
from machines.commands import format_tail
from machines.suite import UnexpectedResultError

_CARD_PATTERN: Final = re.compile(r"(?m)^(?:FAIL|STOP|UNKNOWN)  .*(?:\n  .*)*")
_MARGIN_WIDTH: Final = 12
_HEADLINE: Final = "headline"
# Advice may list several possible causes, so it does not count as naming one.
_LABELS_WITHOUT_CAUSE: Final = frozenset({"effects", "diagnose", "fix", "re-run"})
_COMMAND_PATTERN: Final = re.compile(r"on (?P<host>\S+): (?P<command>.+)")


@dataclass(frozen=True, slots=True)
class Card:
    """A card's lines by their label."""

    rows: dict[str, list[str]]

    @property
    def headline(self) -> str:
        """Return the verdict, the code and the first sentence on one line."""
        return " ".join(self.rows[_HEADLINE])

    @property
    def explanation(self) -> str:
        """Return what the card says was observed and is suspected, on one line."""
        return " ".join(
            line
            for label, lines in self.rows.items()
            if label not in _LABELS_WITHOUT_CAUSE
            for line in lines
        )

    def list_diagnose_commands(self) -> list[tuple[str, str]]:
        """Return the host and the text of each command. The default host is the bastion."""
        commands = []
        # The console puts a long command on the line after its host.
        text = re.sub(r"(?m)^(on \S+:)\n", r"\1 ", "\n".join(self.rows.get("diagnose", [])))
        for line in text.splitlines():
            if match := _COMMAND_PATTERN.fullmatch(line):
                commands.append((match["host"], match["command"]))
            else:
                commands.append((topology.BASTION.name, line))
        return commands


@dataclass(frozen=True, slots=True)
class ExpectedCard:
    """What the first card must say about a fault.

    Attributes:
        command: The suite's command that must find the fault.
        culprits: The nodes or objects that the headline must name, before any other node.
        cause: A regular expression that the card's explanation must match.
        evidence: A regular expression that the output of every `diagnose` command must match.
        attempts: How often such a command may be repeated, if its evidence comes and goes.
    """

    command: str
    culprits: tuple[str, ...]
    cause: str
    evidence: str
    attempts: int = 1

    def check_card(self, card: Card) -> list[str]:
        """Return a message for each way in which the card differs from this one."""
        problems = [
            f"the headline does not name {name}"
            for name in self.culprits
            if name not in card.headline
        ]
        names = [*self.culprits, *(node.name for node in topology.NODES)]
        first_name = re.search("|".join(map(re.escape, names)), card.headline)
        if first_name and first_name[0] not in self.culprits:
            problems.append(f"the headline blames {first_name[0]}")
        if not card.headline.startswith(("FAIL", "STOP")):
            problems.append("the first card is not a failure")
        if not re.search(self.cause, card.explanation):
            problems.append(f"the card does not name the cause /{self.cause}/")
        if not card.list_diagnose_commands():
            problems.append("the card has no `diagnose` command")
        return problems


def list_cards(output: str) -> list[str]:
    """Return the text of each card that is not a warning."""
    return _CARD_PATTERN.findall(output)


def parse_first_card(output: str) -> Card:
    """Return the first card that is not a warning.

    Raises:
        UnexpectedResultError: The output has no such card.
    """
    match = _CARD_PATTERN.search(output)
    if match is None:
        raise UnexpectedResultError(f"the output has no card\n{format_tail(output, 40)}")
    first_line, *lines = match[0].splitlines()
    label = _HEADLINE
    rows = {label: [first_line]}
    for line in lines:
        label = line[:_MARGIN_WIDTH].strip() or label
        rows.setdefault(label, []).append(line[_MARGIN_WIDTH:])
    return Card(rows)
