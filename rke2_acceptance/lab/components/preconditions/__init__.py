"""Checkouts, the bastion and Proxmox in the lab."""
