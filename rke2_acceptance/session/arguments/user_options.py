"""Finds the options that a user's conftest.py defines, before pytest has loaded it.

Which conftest.py files pytest loads depends on which words are paths, and that depends on which
options take a value. So the files are searched as text. That only decides how words are split:
whether the user gets an option is decided later, by what pytest has really registered.

PYTEST_DONT_REWRITE: the command imports this module before pytest starts.
"""

import os
from contextlib import suppress
from itertools import pairwise
from pathlib import Path

from rke2_acceptance.session.arguments.options import ALL_OPTIONS, PREFIXED_OPTIONS


def find_user_options(arguments: list[str]) -> set[str]:
    """Return the short names among the arguments that a conftest.py of a named path defines."""
    names = {word.partition("=")[0] for word in arguments} & PREFIXED_OPTIONS.keys()
    user_options: set[str] = set()
    if not names:
        return user_options
    for previous, word in pairwise(["", *arguments]):
        source = _read_conftest_files(word.partition("::")[0])
        defined = {name for name in names if f'"{name}"' in source or f"'{name}'" in source}
        # pytest loads no conftest.py for the value of an option, as in `--reports DIR`.
        is_value = "metavar" in ALL_OPTIONS.get(previous, {}) and previous not in defined
        if not is_value:
            user_options |= defined
    return user_options


def _read_conftest_files(word: str) -> str:
    """Return the text of the conftest.py files that add options, if the word is a path of tests."""
    is_python_file = word.endswith(".py") and os.path.isfile(word)  # noqa: PTH113
    if not (is_python_file or os.path.isdir(word)):  # noqa: PTH112
        return ""
    path = Path(os.path.abspath(word))  # noqa: PTH100
    sources = []
    for directory in (path, *path.parents):
        # pytest reports a file that it cannot read.
        with suppress(OSError):
            sources.append((directory / "conftest.py").read_text("utf-8", errors="replace"))
    return "\n".join(source for source in sources if "addoption" in source)
