"""Checks of Ceph: the gateway's new NIC (F0), routing to the monitors (F1) and volumes (F2)."""
