"""Queries and checks of Cilium: its Helm release, agents, endpoints and VXLAN tunnel."""
