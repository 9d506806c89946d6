"""A healthy cluster with Cilium, for a test to change."""

import pytest

from selftests.components.installed import installed


@pytest.fixture
def world():
    return installed()
