"""Remote text made fit for a sentence."""

from __future__ import annotations

from rke2_acceptance.inventory.text import sanitize

_DEFAULT_MAX_LENGTH = 200


def to_printable_line(raw_text: str | bytes, max_length: int = _DEFAULT_MAX_LENGTH) -> str:
    """`raw_text` on one line of at most `max_length` characters, control characters escaped, cuts marked."""
    text = raw_text if isinstance(raw_text, str) else raw_text.decode(errors="backslashreplace")
    return sanitize(" ".join(text.split()), max_length)


def format_command(command: str) -> str:
    """A command line in back quotes, shortened for a sentence."""
    return f"`{to_printable_line(command, 120)}`"


def do_nothing(*_args: object) -> None:
    """Stands where nobody wants to be told."""
