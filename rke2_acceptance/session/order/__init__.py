"""Selects the gates, orders them, and enforces their prerequisites."""
