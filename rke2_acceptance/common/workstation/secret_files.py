"""Recognizes a secret that was typed in place of the path of its file.

The command line is logged, and paths appear in messages and in commands. So such a value must be
refused before it is used, and the refusal must not repeat it.

PYTEST_DONT_REWRITE: the command imports this module before pytest starts.
"""

import os
import re
from collections.abc import Iterator, Sequence
from itertools import pairwise
from pathlib import Path
from typing import Final, NamedTuple


class SecretFile(NamedTuple):
    """The file that an option names.

    Attributes:
        content: What messages call the secret in it.
        is_required: Whether the run cannot do its work without the file.
    """

    content: str
    is_required: bool = True


SECRET_FILE_OPTIONS: Final = {
    "--token-file": SecretFile("token"),
    "--sudo-password-file": SecretFile("password"),
    # Its loader explains a missing file, and the lab brings its own.
    "--kubeconfig": SecretFile("kubeconfig", is_required=False),
    # A webhook that cannot be notified must not keep the cluster from being checked.
    "--webhook-file": SecretFile("URL", is_required=False),
}
_SECRET_FORMAT: Final = re.compile(r"\n|://|-----BEGIN |::(server|node):|^K10[0-9a-f]{8}")
_LONG_WORD: Final = re.compile(r"[A-Za-z0-9+]{16,}")
_PADDED_BASE64: Final = re.compile(r"[A-Za-z0-9+/]{20,}={1,2}")


def looks_like_secret(value: str, directory: Path | None = None) -> bool:
    """Return whether a value that should be a path is evidently a key, a token or a URL instead.

    This is for files that need not exist. It cannot recognize a password made of ordinary words.

    Args:
        value: The text that was given as a path.
        directory: Where a relative path starts. The default is the working directory.
    """
    if _exists(value, directory):
        return False
    if _SECRET_FORMAT.search(value) or _PADDED_BASE64.fullmatch(value):
        return True
    if value.startswith(("/", "./", "../", "~/")):
        return False
    return any(not word.isalpha() for word in _LONG_WORD.findall(value))


def check_secret_file_option(
    name: str, arguments: Sequence[str], *, is_read: bool = True
) -> Iterator[str]:
    """Yield an error for each value of the option that may be the secret itself.

    A value that a later one overrides counts too, because it is still on the command line.

    Args:
        name: One of `SECRET_FILE_OPTIONS`. It is also recognized with the prefix `--rke2-`.
        arguments: The command line.
        is_read: Whether the run will read the file. A plan does not.
    """
    file = SECRET_FILE_OPTIONS[name]
    names = {name, name.replace("--", "--rke2-", 1)}
    for previous, argument in pairwise(["", *arguments]):
        option, _, value = argument.partition("=")
        if previous in names:
            value = argument
        elif option not in names or option == argument:
            continue
        must_exist = file.is_required and is_read
        if (must_exist and not _exists(value)) or looks_like_secret(value):
            yield (
                f"{name} names no file. It takes a path, and not the {file.content} itself. "
                "If you gave a path, check that the file exists."
            )


def _exists(path: str, directory: Path | None = None) -> bool:
    """Return whether the path exists. Unlike pathlib, this accepts any text without raising."""
    return os.path.exists(os.path.join(directory or "", os.path.expanduser(path)))  # noqa: PTH110, PTH111, PTH118
