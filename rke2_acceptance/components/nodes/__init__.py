"""Checks of RKE2 on the nodes: configuration, units, API, registration and readiness."""
