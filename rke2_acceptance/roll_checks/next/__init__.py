"""The checks that the cluster can spare the next node."""
