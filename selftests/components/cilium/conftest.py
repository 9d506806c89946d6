"""A fixture with a healthy simulated cluster that has Cilium, for tests to modify."""

import pytest

from selftests.components.installed import build_cilium_world


@pytest.fixture
def world():
    return build_cilium_world()
