"""The verification of a backup, which runs only when selected: `pytest -m backup_verify`."""

from typing import TYPE_CHECKING

import pytest

from rke2_acceptance.operations.backup.check import BackupRequest, require_restorable_backup

if TYPE_CHECKING:
    from rke2_acceptance.api import Context


@pytest.mark.backup_verify
def test_backup(check_context: Context, backup_request: BackupRequest) -> None:
    """The snapshot and the saved token can restore this cluster."""
    require_restorable_backup(check_context, backup_request)
