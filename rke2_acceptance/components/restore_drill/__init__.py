"""The etcd restore drill (F6-3): preflight checks, reset, rejoin and journal checks."""
