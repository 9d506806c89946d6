"""Presents the results of health checks: causes, values and trends."""
