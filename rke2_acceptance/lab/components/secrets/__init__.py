"""Secrets at rest in the lab."""
