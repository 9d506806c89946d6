"""The state of the lab: its world, its machines, its time."""
