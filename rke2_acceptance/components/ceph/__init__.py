"""Ceph: the gateway's leg (F0), the way to the monitors (F1), volumes (F2)."""
