"""Upgrades and maintenance in the lab: its operator, its history and their faults."""
