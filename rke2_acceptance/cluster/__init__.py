"""How a cluster is described, queried and reached. Nothing here decides a gate's verdict."""
