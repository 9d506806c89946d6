"""Ceph and the way to it in the lab."""
