"""A fixture with a healthy simulated cluster that has Cilium, for tests to modify."""

import pytest

from selftests.components.installed import installed


@pytest.fixture
def world():
    return installed()
