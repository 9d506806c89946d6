"""A simulation of Ceph and of the network path to it."""
