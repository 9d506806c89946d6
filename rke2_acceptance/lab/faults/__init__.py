"""The registry of the lab's faults, and the faults that belong to no component."""
