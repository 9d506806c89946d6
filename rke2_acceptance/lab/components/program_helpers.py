"""Helpers that the simulated programs share for parsing flags and printing JSON and tables."""

import json
from collections.abc import Sequence

from rke2_acceptance.lab.tools.call import ParsedOptions, parse_arguments


def parse_go_flags(
    program: str, arguments: Sequence[str], flags: str = "", value_options: str = ""
) -> ParsedOptions:
    """Parse the arguments of a Go program.

    `flags` and `value_options` list its options without and with a value, separated by spaces.
    """
    flag_names, error_template = flags.split(), "Error: unknown flag: {flag}"
    return parse_arguments(
        arguments,
        flags=flag_names,
        value_flags=value_options.split(),
        name=program,
        error_template=error_template,
        clustered=False,
    )


def format_compact_json(document: object) -> str:
    """Return the document as JSON without whitespace, as Go writes it."""
    return json.dumps(document, separators=(",", ":"))


def format_table(rows: Sequence[Sequence[str]], gap: str = " ") -> list[str]:
    """Return the lines of a table in which each column is as wide as its widest cell."""
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return [gap.join(map(str.ljust, row, widths)).rstrip(" ") for row in rows]
