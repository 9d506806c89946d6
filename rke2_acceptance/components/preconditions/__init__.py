"""What must be true before anything is applied: checkouts, token, VM snapshots."""
