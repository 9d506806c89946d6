"""Extracts the shell commands that the README and the manual show."""

import re
import shlex
from dataclasses import dataclass
from typing import Final

from selftests.project.tree import ROOT

PAGES: Final = (
    ROOT / "README.md",
    ROOT / "CONTRIBUTING.md",
    *sorted((ROOT / "docs").rglob("*.md")),
)
PROGRAMS: Final = ("pytest", "python", "rke2-acceptance")

_CODE_BLOCK: Final = re.compile(r"^ *```[a-z]*\n(.*?)^ *```$", re.MULTILINE | re.DOTALL)
_TRANSCRIPT: Final = re.compile(r"^<!-- transcript.*?^```$", re.MULTILINE | re.DOTALL)
_INLINE_CODE: Final = re.compile(r"`([^`\n]+)`")


@dataclass(frozen=True, slots=True)
class Command:
    """One command, with the name of the page that shows it."""

    page: str
    argv: tuple[str, ...]

    def __str__(self):
        """Return the id of the command's test."""
        return f"{self.page}: {shlex.join(self.argv)}"


def find_commands(page, *, with_transcripts=True):
    """Yield the commands in the page's code blocks and in its inline code."""
    text = page.read_text("utf-8")
    if not with_transcripts:
        text = _TRANSCRIPT.sub("", text)
    yield from find_commands_in_blocks(page.name, text)
    prose = _CODE_BLOCK.sub("", text).replace("\\|", "|")
    yield from _parse_lines(page.name, _INLINE_CODE.findall(prose))


def find_commands_in_blocks(page, text):
    """Yield the commands in the text's code blocks, in order."""
    for match in _CODE_BLOCK.finditer(text):
        lines = match.group(1).replace("\\\n", " ").splitlines()
        if match.group(0).startswith("```console"):
            lines = [line for line in lines if line.startswith("$ ")]
        yield from _parse_lines(page, lines)


def _parse_lines(page, lines):
    """Yield each line that runs one of `PROGRAMS`, and any nested command after `--`."""
    for line in lines:
        command_line = line.strip().removeprefix("$ ").removeprefix(".venv/bin/")
        if not command_line.startswith(PROGRAMS):
            continue
        argv = shlex.split(command_line, comments=True)
        if ">" in argv:
            argv = argv[: argv.index(">")]
        if len(argv) > 1 and argv[0] in PROGRAMS:
            yield Command(page, tuple(argv))
        nested = argv[argv.index("--") + 1 :] if "--" in argv else []
        if nested and nested[0] in PROGRAMS:
            yield Command(page, tuple(nested))
