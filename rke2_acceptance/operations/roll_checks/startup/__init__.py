"""Checks that RKE2 will start again on a node, with its current version and with the target."""
