"""etcd: members, leader, quorum."""
