"""What the imitated programs share: their flags, their JSON, their tables."""

import json
from collections.abc import Sequence

from rke2_acceptance.lab.tools.call import ParsedOptions, parse_arguments


def parse_go_flags(
    program: str, arguments: Sequence[str], flags: str = "", value_options: str = ""
) -> ParsedOptions:
    """Sort the arguments of a Go program, which knows these flags without and with a value."""
    known, refuse = flags.split(), "Error: unknown flag: {flag}"
    return parse_arguments(
        arguments,
        flags=known,
        value_flags=value_options.split(),
        name=program,
        error_template=refuse,
        clustered=False,
    )


def format_compact_json(document: object) -> str:
    """JSON as Go writes it."""
    return json.dumps(document, separators=(",", ":"))


def format_table(rows: Sequence[Sequence[str]], gap: str = " ") -> list[str]:
    """The lines of a table whose columns are as wide as their widest cell."""
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return [gap.join(map(str.ljust, row, widths)).rstrip(" ") for row in rows]
