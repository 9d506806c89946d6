"""Lets the suite run whatever its caller has done to the standard streams.

PYTEST_DONT_REWRITE: the command imports this module before pytest starts.
"""

import io
import os
import sys


def replace_closed_streams() -> None:
    """Connect each closed standard stream to /dev/null.

    Otherwise the next file to be opened, such as the apply log, would get its descriptor.
    """
    # In this order, each stream gets its usual descriptor, because that is the lowest free one.
    for name, mode in (("stdin", "r"), ("stdout", "w"), ("stderr", "w")):
        if getattr(sys, name) is None:
            stream = open(os.devnull, mode, encoding="utf-8", errors="replace")  # noqa: PTH123, SIM115
            os.set_inheritable(stream.fileno(), True)
            setattr(sys, name, stream)
            setattr(sys, f"__{name}__", stream)


def write_utf8() -> None:
    """Print UTF-8 in every locale, because others lack characters that the output has."""
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            errors = "backslashreplace" if stream.errors == "strict" else stream.errors
            stream.reconfigure(encoding="utf-8", errors=errors)
