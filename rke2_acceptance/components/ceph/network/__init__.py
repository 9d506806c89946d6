"""Checks of the routed path from the nodes to the Ceph monitors (F1)."""
