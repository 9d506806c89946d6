"""The order of the work: gates and their prerequisites, the runbook, and rolls."""
