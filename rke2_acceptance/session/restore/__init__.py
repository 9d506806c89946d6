"""Runs the steps of a restore as pytest gates."""
