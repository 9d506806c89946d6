"""Reports are made of the logs that the log's own tests make."""

from selftests.applylog.conftest import decide, ledger, make_record, open_umask  # noqa: F401
