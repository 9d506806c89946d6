"""Checks of the saved OpenTofu plan that adds the gateway's NIC in the Ceph network (F0)."""
