"""The description of a cluster, its parts and its limits, and the loader of its file."""
