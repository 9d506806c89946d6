"""Checks of machines before RKE2 starts on them, or before they join a cluster."""
