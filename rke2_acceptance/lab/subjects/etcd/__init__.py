"""etcd in the lab."""
