"""Runs the steps of a roll, which is an upgrade or a kind of maintenance, inside pytest."""
