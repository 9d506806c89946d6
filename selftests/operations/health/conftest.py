"""Fixtures for the tests of the health checks."""

import pytest

from selftests.operations.health.harness import HealthLab


@pytest.fixture
def lab(tmp_path):
    """Provide a cluster on which health checks run in this process, with an empty history."""
    return HealthLab(tmp_path)
