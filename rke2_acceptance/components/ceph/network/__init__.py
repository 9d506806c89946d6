"""The routed way from the nodes to Ceph's monitors (F1)."""
