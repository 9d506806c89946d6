"""Secrets at rest, and the way out when a credential was exposed."""
