"""What the gates of the runbook stand on; docs/architecture.md has the plan of the rooms.

PYTEST_DONT_REWRITE: the command imports it before pytest starts.
"""
