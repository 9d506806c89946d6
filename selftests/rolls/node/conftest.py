"""Fixtures for the tests of the gates of `next`, `node` and `after`."""

import pytest

from selftests.rolls.harness import serve_roll


@pytest.fixture
def lab(tmp_path):
    """Provide a lab of Wetopi's shape."""
    with serve_roll(tmp_path) as running:
        yield running
