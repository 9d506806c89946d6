"""Queries and checks of etcd: its members, leader, quorum, metrics and snapshots."""
