"""Cilium: release, agents, endpoints, tunnel."""
