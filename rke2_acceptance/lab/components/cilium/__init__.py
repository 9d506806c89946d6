"""Cilium and Hubble in the lab."""
