"""Checks of etcd's members, leader and quorum."""
