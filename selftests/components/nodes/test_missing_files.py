"""A missing file is recognized with every implementation of the standard tools."""

from datetime import UTC, datetime

import pytest

from rke2_acceptance.cluster.queries.host.files import is_file_missing
from rke2_acceptance.cluster.queries.requests import CommandResult, HostCommand

MISSING = "stat: cannot stat '/a': No such file or directory (os error 2)\n"
DENIED = "stat: cannot stat '/b': Permission denied (os error 13)\n"


@pytest.mark.parametrize(
    ("stderr", "expected"),
    [
        ("stat: cannot statx '/a': No such file or directory\n", True),
        ("stat: can't stat '/a': No such file or directory\n", True),
        (MISSING, True),
        (f"sudo: unable to resolve host a\n{MISSING}", True),
        (DENIED, False),
        (DENIED + MISSING, False),
        ("", False),
    ],
)
def test_is_file_missing(stderr, expected):
    request = HostCommand("a", "stat /a /b", 1)
    result = CommandResult(request, 1, b"", stderr.encode(), datetime.now(UTC), 0)
    assert is_file_missing(result) is expected
