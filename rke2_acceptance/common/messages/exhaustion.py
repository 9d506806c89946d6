"""Describes the errors that mean that the workstation has run out of memory or of disk space.

PYTEST_DONT_REWRITE: the command imports this module before pytest starts.
"""

import errno
from typing import Final

OUT_OF_MEMORY: Final = "this workstation ran out of memory; free some, or raise the memory limit"
_WRITE_ERRORS: Final = frozenset({errno.ENOSPC, errno.EDQUOT, errno.EFBIG})
# Under a limit, a thread's stack or a shared library may be the first thing that does not fit.
_ALLOCATION_MESSAGES: Final = ("can't start new thread", "failed to map segment")


class LostOutput:
    """Keeps a failed write of results for the exit status, since it must not end a drill."""

    error: OSError | None = None

    @classmethod
    def record(cls, error: OSError) -> None:
        """Remember the error, unless it only means that the reader has gone."""
        if error.errno in _WRITE_ERRORS:
            cls.error = error


def describe_exhaustion(error: BaseException) -> str:
    """Return one sentence if a lack of memory or space has caused the error, and otherwise ""."""
    if isinstance(error, OSError):
        if error.errno in _WRITE_ERRORS:
            return f"{error.filename or 'the output'} could not be written: {error.strerror}"
        return OUT_OF_MEMORY if error.errno == errno.ENOMEM else ""
    if isinstance(error, RuntimeError | ImportError):
        return OUT_OF_MEMORY if any(text in str(error) for text in _ALLOCATION_MESSAGES) else ""
    return OUT_OF_MEMORY if isinstance(error, MemoryError) else ""
