"""Formats text from remote hosts for use in messages."""

from __future__ import annotations

from rke2_acceptance.inventory.text import sanitize

_DEFAULT_MAX_LENGTH = 200


def to_printable_line(raw_text: str | bytes, max_length: int = _DEFAULT_MAX_LENGTH) -> str:
    """Return the text as one line, with control characters escaped.

    Text beyond `max_length` characters is replaced with an ellipsis.
    """
    text = raw_text if isinstance(raw_text, str) else raw_text.decode(errors="backslashreplace")
    return sanitize(" ".join(text.split()), max_length)


def format_command(command: str) -> str:
    """Return the command line in backticks, shortened for use in a message."""
    return f"`{to_printable_line(command, 120)}`"


def do_nothing(*_args: object) -> None:
    """Ignore the arguments. This is the default for optional callbacks."""
