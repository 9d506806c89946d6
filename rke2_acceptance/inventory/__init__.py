"""Facts and limits of a cluster, and what a verdict is."""
