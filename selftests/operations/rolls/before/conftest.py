"""Fixtures for the tests of the gates in tests/roll/test_before.py."""

from contextlib import ExitStack

import pytest

from rke2_acceptance.records.applylog.ledger import Ledger
from selftests.operations.rolls.harness import serve_roll


@pytest.fixture
def start_lab(tmp_path, monkeypatch):
    """Provide a function that starts a lab, whose roll is an upgrade that is not open yet."""
    # Copies of snapshots are looked for in the home directory.
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    with ExitStack() as stack:

        def start(example=None):
            (tmp_path / "lab").mkdir()
            lab = stack.enter_context(serve_roll(tmp_path / "lab", example))
            lab.ledger = Ledger.open(tmp_path / "reports", "test")
            lab.create_roll()
            return lab

        yield start


@pytest.fixture
def lab(start_lab):
    """Provide a lab with Wetopi's shape."""
    return start_lab()
