"""Fixtures for the tests of the repair filter and the examination."""

from selftests.operations.health.conftest import lab

__all__ = ["lab"]
