"""Verifies that an etcd snapshot can be restored with a saved token, without running etcd."""
