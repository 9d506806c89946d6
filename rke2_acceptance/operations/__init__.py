"""What operators do with a cluster: check its health, add nodes, upgrade it and restore it."""
