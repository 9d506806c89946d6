"""The description of a subcommand, from which its help and its completion are made.

PYTEST_DONT_REWRITE: the command imports this module before pytest starts.
"""

from __future__ import annotations

import shutil
import textwrap
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final

from rke2_acceptance.inventory.installation import COMMAND_NAME

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping, Sequence

_MIN_WIDTH: Final = 50
_MAX_WIDTH: Final = 100
_MAX_TERM_WIDTH: Final = 22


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
    """

    usage: str
    description: str
    options: Mapping[str, Mapping[str, Any]] = field(default_factory=dict)
    epilog: str = ""
    steps: Mapping[str, str] = field(default_factory=dict)
    words: Sequence[str] = ()

    @property
    def step_names(self) -> list[str]:
        """The names of the steps, without their arguments."""
        return [step.split()[0] for step in self.steps]

    def format(self) -> str:
        """Return the text of `--help`, wrapped to the terminal."""
        options = {
            f"{name} {settings.get('metavar', '')}".strip(): settings["help"]
            for name, settings in self.options.items()
        }
        sections = [
            wrap(f"{COMMAND_NAME} {self.usage}", "usage: "),
            wrap_paragraphs(self.description),
            list(format_table(self.steps.items())),
            ["options:", *format_table(options.items())] if options else [],
            wrap_paragraphs(self.epilog),
        ]
        return "\n\n".join("\n".join(lines) for lines in sections if lines)


def get_text_width() -> int:
    """Return the number of columns that text may use."""
    columns = shutil.get_terminal_size((_MAX_WIDTH, 0)).columns
    return max(_MIN_WIDTH, min(columns, _MAX_WIDTH))


def wrap(text: str, prefix: str = "") -> list[str]:
    """Return the lines of a paragraph, with the prefix before the first and the others below it.

    A no-break space keeps two words on one line, and is printed as an ordinary space.
    """
    lines = textwrap.wrap(
        text,
        get_text_width(),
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


def format_table(rows: Iterable[tuple[str, str]]) -> Iterator[str]:
    """Yield the lines of a list of terms with their descriptions. A long term has its own line."""
    rows = list(rows)
    width = min(_MAX_TERM_WIDTH, max((len(term) for term, _ in rows), default=0))
    for term, description in rows:
        if len(term) > width:
            yield f"  {term}"
            yield from wrap(description, " " * (width + 4))
        else:
            yield from wrap(description, f"  {term:<{width}}  ")
