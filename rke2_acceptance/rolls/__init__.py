"""A roll, which changes a cluster one node at a time: its state, its rules and where it is kept."""
