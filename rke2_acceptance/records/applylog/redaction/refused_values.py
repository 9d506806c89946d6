"""Keeps the values of refused options and environment variables out of a usage error.

An error still repeats a refused value that consists of plain words, because a typo must be
readable.
"""

import os
import re
import shlex
from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import Final

from rke2_acceptance.common.messages.plain_values import is_plain_value, looks_like_file_path
from rke2_acceptance.common.workstation.secret_files import SECRET_FILE_OPTIONS
from rke2_acceptance.records.applylog.redaction.redact import REDACTOR

_OPTION: Final = re.compile(r"--?[a-z][a-z0-9-]*")
_VARIABLES: Final = ("RKE2_INVENTORY", "MOLECULE_INVENTORY_FILE", "ANSIBLE_INVENTORY")
"""The environment variables whose values an error can repeat."""


def hide_refused_values(message: str, arguments: Sequence[str]) -> str:
    """Return a usage error without the values of options and variables that are not plain."""
    values = list(_find_private_arguments([*arguments, *_read_added_options()]))
    for name in _VARIABLES:
        value = os.environ.get(name, "")
        if not is_plain_value(value):
            values.append((f"${name}", value))
    sources = []
    for source, value in values:
        cleaned = REDACTOR.hide_texts(message, [value])
        if cleaned != message:
            sources.append(source)
        message = cleaned
    if not sources:
        return message
    names = " and ".join(dict.fromkeys(sources))
    return f"{message}\nThe value of {names} is not repeated, because it may be a secret."


def _read_added_options() -> list[str]:
    """Return the arguments that pytest takes from the environment."""
    text = os.environ.get("PYTEST_ADDOPTS", "")
    try:
        return shlex.split(text)
    except ValueError:
        return [text]


def _find_private_arguments(arguments: Sequence[str]) -> Iterator[tuple[str, str]]:
    """Yield each value on a command line that an error must not repeat, after its option."""
    for previous, argument in pairwise(["", *arguments]):
        option = previous
        value = argument
        if argument.startswith("--") and "=" in argument:
            option, _, value = argument.partition("=")
        elif not _OPTION.fullmatch(previous):
            option = "an argument"
        option = option.replace("--rke2-", "--")
        if option == "--override-ini":
            # The launcher sets this to a path in the working directory, which can have any name.
            value = value.removeprefix("cache_dir=")
        can_be_shown = looks_like_file_path if option in SECRET_FILE_OPTIONS else is_plain_value
        if not can_be_shown(value):
            yield option, value
