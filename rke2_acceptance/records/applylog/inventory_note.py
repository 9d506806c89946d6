"""Notes beside a cluster's log where `init` has written its inventory, for `status` to advise."""

import os
from contextlib import suppress
from pathlib import Path
from typing import Final

from rke2_acceptance.records.applylog.errors import LedgerError
from rke2_acceptance.records.applylog.private_directory import PrivateDirectory

_FILE_NAME: Final = "inventory-path"


def note_inventory(directory: Path, inventory: Path) -> None:
    """Store the inventory's path. It only improves advice, so a failure is ignored."""
    with suppress(OSError, LedgerError):
        if directory.is_dir():
            PrivateDirectory(directory).replace(_FILE_NAME, os.fsencode(inventory.absolute()))


def find_noted_inventory(directory: Path) -> Path | None:
    """Return the inventory that `init` wrote for this cluster, if the file still exists."""
    with suppress(OSError, LedgerError):
        path = Path(os.fsdecode(PrivateDirectory(directory).read(_FILE_NAME) or b""))
        if path.is_file():
            return path
    return None
