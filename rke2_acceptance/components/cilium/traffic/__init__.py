"""Checks of Cilium with real traffic: the connectivity test, network policies and Hubble."""
