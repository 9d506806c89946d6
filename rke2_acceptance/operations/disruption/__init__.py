"""Measures whether a node may go down, and whether it would return."""
