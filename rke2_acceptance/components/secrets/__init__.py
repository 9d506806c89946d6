"""Checks of Secret encryption at rest, and the cleanup after a credential was exposed."""
