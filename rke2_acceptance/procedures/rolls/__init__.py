"""A roll, which changes a cluster one node at a time: its state, rules, storage and checks."""
