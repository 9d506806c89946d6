"""The health checks: they compare a running cluster with its desired state, and only read."""
