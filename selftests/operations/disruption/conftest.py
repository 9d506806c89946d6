"""Fixtures for the tests of what is measured before a node goes down."""

from contextlib import closing

import pytest

from selftests.operations.restore.conftest import lab
from selftests.operations.restore.harness import RestoreLab

__all__ = ["lab"]


@pytest.fixture
def lab_with_agents(tmp_path):
    """Provide three servers and three agents."""
    with closing(RestoreLab(tmp_path, nodes=6)) as larger_lab:
        yield larger_lab
