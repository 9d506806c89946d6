"""Tells a missing file from one that cannot be reached."""

from pathlib import Path


def may_exist(path: Path) -> bool:
    """Return False only if the file is known to be missing.

    `Path.exists` is also False inside a directory that the user may not enter. The caller must
    report that when it opens the file, and not go on as if there were none.
    """
    try:
        path.stat()
    except OSError as error:
        return not isinstance(error, FileNotFoundError | NotADirectoryError)
    return True
