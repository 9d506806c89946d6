"""Fixtures for the tests of `rke2-acceptance restore`."""

from contextlib import closing

import pytest

from selftests.operations.restore.harness import RestoreLab


@pytest.fixture
def lab(tmp_path, request):
    """Provide three servers and an agent, or the example that the test's parameter names."""
    with closing(RestoreLab(tmp_path, getattr(request, "param", None))) as restore_lab:
        yield restore_lab
