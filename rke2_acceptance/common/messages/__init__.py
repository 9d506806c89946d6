"""Helpers that format messages and make untrusted text safe to show."""
