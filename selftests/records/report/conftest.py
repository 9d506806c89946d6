"""The report tests build their logs with the fixtures of the apply log tests."""

from selftests.records.applylog.conftest import decide, ledger, make_record, open_umask  # noqa: F401
