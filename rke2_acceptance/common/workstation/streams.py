"""Lets the suite run although its caller has closed a standard stream.

PYTEST_DONT_REWRITE: the command imports this module before pytest starts.
"""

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
