"""Preconditions for applying the runbook: checkouts, the join token and VM snapshots."""
