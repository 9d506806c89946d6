"""Cilium tried with traffic: the connectivity test, policies, Hubble."""
