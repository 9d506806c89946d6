"""Formats the tables and sentences of the generated pages."""

from collections.abc import Iterable, Sequence

_LOWERCASE_NAMES = {"busybox", "etcd", "firewalld", "hubble", "iptables", "tracepath"}


def format_table(headings: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Return a Markdown table, without the columns that are empty in every row."""
    columns = [column for column in zip(headings, *rows, strict=True) if any(column[1:])]
    lines = [
        "| " + " | ".join(cell.replace("|", r"\|") for cell in row) + " |"
        for row in zip(*columns, strict=True)
    ]
    lines.insert(1, "|" + "---|" * len(columns))
    return "\n".join(lines) + "\n"


def format_sentence(text: str) -> str:
    """Return the text with a period, and capitalized unless it starts with a program or a host."""
    first_word = text.split(maxsplit=1)[0]
    if first_word.isalpha() and first_word not in _LOWERCASE_NAMES:
        text = text[0].upper() + text[1:]
    return text.removesuffix(".") + "."
