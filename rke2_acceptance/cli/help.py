"""The description of a subcommand, from which its help and its completion are made.

PYTEST_DONT_REWRITE: the command imports this module before pytest starts.
"""

import argparse
import textwrap
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from rke2_acceptance.common.messages.text import get_terminal_width
from rke2_acceptance.common.workstation.installation import COMMAND_NAME


@dataclass(frozen=True)
class Help:
    """What a subcommand, or one of its steps, does and accepts.

    Attributes:
        usage: The usage line, without the name of the program.
        description: The text above the options. Each line is a paragraph, which is wrapped.
        options: The argparse settings of each option.
        epilog: The text below the options, in the same form as the description.
        steps: The summary of each step. A key may have the step's arguments after its name.
        words: The other words that the subcommand accepts, such as the names of checks.
        takes_nodes: Whether it accepts the names of nodes, after one of the words if it has any.
        parser: The parser that formats the help, for a subcommand that has one of its own.
    """

    usage: str
    description: str
    options: Mapping[str, Mapping[str, Any]] = field(default_factory=dict)
    epilog: str = ""
    steps: Mapping[str, str] = field(default_factory=dict)
    words: Sequence[str] = ()
    takes_nodes: bool = False
    parser: argparse.ArgumentParser | None = None

    @classmethod
    def from_parser(cls, parser: argparse.ArgumentParser, step: str | None = None) -> Help:
        """Return the help of a parser, or of its subparser for the step."""
        options = {}
        steps = {}
        # argparse has no public way to list a parser's arguments.
        for action in parser._actions:
            if isinstance(action, argparse._SubParsersAction):
                if step:
                    return cls.from_parser(action.choices[step])
                steps = {choice.dest: choice.help or "" for choice in action._get_subactions()}
            elif action.option_strings:
                value = {} if action.nargs == 0 else {"metavar": action.metavar}
                options[action.option_strings[-1]] = {"help": action.help, **value}
            elif action.choices:
                steps = dict.fromkeys(action.choices, "")
        return cls("", "", options, steps=steps, parser=parser)

    @property
    def step_names(self) -> list[str]:
        """The names of the steps, without their arguments."""
        return [step.split()[0] for step in self.steps]

    def format(self) -> str:
        """Return the text of `--help`, wrapped to the terminal."""
        if self.parser:
            return self.parser.format_help().rstrip()
        options = {
            f"{name} {settings.get('metavar', '')}".strip(): settings["help"]
            for name, settings in self.options.items()
        }
        sections = [
            wrap(self.usage, f"usage: {COMMAND_NAME} "),
            wrap_paragraphs(self.description),
            list(format_table(self.steps.items())),
            ["options:", *format_table(options.items())] if options else [],
            wrap_paragraphs(self.epilog),
        ]
        return "\n\n".join("\n".join(lines) for lines in sections if lines)


def wrap(text: str, prefix: str = "") -> list[str]:
    """Return the lines of a paragraph, with the prefix before the first and the others below it.

    A no-break space keeps two words on one line, and is printed as an ordinary space.
    A command is never broken, so that it can be copied.
    """
    if text.startswith(f"{COMMAND_NAME} "):
        return [prefix + text]
    lines = textwrap.wrap(
        text,
        get_terminal_width(),
        initial_indent=prefix,
        subsequent_indent=" " * len(prefix),
        break_long_words=False,
        break_on_hyphens=False,
    )
    return [line.replace("\N{NO-BREAK SPACE}", " ") for line in lines] or [prefix.rstrip()]


def wrap_paragraphs(text: str) -> list[str]:
    """Wrap each line of the text, and keep its indentation."""
    lines = []
    for paragraph in text.splitlines():
        words = paragraph.lstrip()
        lines += wrap(words, paragraph.removesuffix(words))
    return lines


def format_table(rows: Iterable[tuple[str, str]], max_term_width: int = 22) -> Iterator[str]:
    """Yield the lines of a list of terms with their descriptions.

    A long term has its own line, unless its whole description fits beside it.
    """
    rows = list(rows)
    width = min(max_term_width, max((len(term) for term, _ in rows), default=0))
    for term, description in rows:
        if len(term) > width and len(f"  {term}  {description}") > get_terminal_width():
            yield f"  {term}"
            yield from wrap(description, " " * (width + 4))
        else:
            yield from wrap(description, f"  {term:<{width}}  ")
