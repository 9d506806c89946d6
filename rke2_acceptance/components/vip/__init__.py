"""Checks of the VIP and keepalived, and the drill that fails the VIP over."""
