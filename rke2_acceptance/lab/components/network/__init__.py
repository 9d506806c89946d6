"""The pod network: what passes between nodes, the programs that probe it, and its faults."""
