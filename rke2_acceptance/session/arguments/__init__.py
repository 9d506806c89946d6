"""The command line: its options, the choice of the cluster, and validation."""
