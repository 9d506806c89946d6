"""Derives a cluster's layout from its API objects, for discovery and for the inventory check."""
