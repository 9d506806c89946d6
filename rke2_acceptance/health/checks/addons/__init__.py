"""Checks of the add-ons Argo CD, Ceph and Cilium."""
