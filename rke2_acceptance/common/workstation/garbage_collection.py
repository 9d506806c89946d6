"""Keeps Python's garbage collector away from objects that live until the process exits."""

import gc
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def creating_permanent_objects() -> Iterator[None]:
    """Collect no garbage during the block, and hide all objects from later collections.

    Imports create many objects but hardly any garbage. Without this, both pytest and Python would
    examine all of them several times at the end of a run, and Python would then free them.

    Use this only before the first test, because a test's objects might never be finalized.
    """
    was_collecting = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        gc.freeze()
        if was_collecting:
            gc.enable()
