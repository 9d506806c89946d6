"""Fixtures for the tests of what is measured before a node goes down."""

from selftests.operations.restore.conftest import lab

__all__ = ["lab"]
