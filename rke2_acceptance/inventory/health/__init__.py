"""The list of health checks, their limits, and the inventory's `health` table."""
