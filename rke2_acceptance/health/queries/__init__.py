"""Queries and parsers that the health checks use."""
