"""Examines a node that a check has found to be down, NotReady or not joining, to say why."""
