"""Snapshots and the restore in the lab."""
