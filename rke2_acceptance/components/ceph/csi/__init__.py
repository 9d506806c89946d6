"""Checks of the CSI driver and of the lifecycle of a test volume (F2)."""
