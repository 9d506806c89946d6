"""The checks that the cluster is back to its baseline at the end of a roll."""
