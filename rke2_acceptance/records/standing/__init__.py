"""Decides from the apply log what is open, and which command the operator should run next."""
