"""Recognizes common mistakes on the command line that argparse would accept or misread.

PYTEST_DONT_REWRITE: the command imports this module before pytest starts.
"""

from collections.abc import Iterator

from rke2_acceptance.session.arguments.options import ALL_OPTIONS


def list_misread_options(arguments: list[str]) -> Iterator[str]:
    """Yield an error for each option that pytest would take for one of its own short options."""
    for argument in arguments:
        name = argument.partition("=")[0]
        if f"-{name}" in ALL_OPTIONS:
            yield f"{name} needs two dashes. Did you mean -{name}?"
