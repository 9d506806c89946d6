"""Fixtures for the tests of the gates of `next`, `node` and `after`."""

import pytest

from selftests.operations.rolls.harness import serve_roll


@pytest.fixture(scope="module")
def shared_lab(tmp_path_factory):
    """Provide one lab of Wetopi's shape, with two agents, for all tests of a file."""
    with serve_roll(tmp_path_factory.mktemp("lab"), nodes=5) as running:
        yield running


@pytest.fixture
def lab(shared_lab):
    """Provide the lab with a healthy cluster and no roll."""
    shared_lab.reset()
    return shared_lab
