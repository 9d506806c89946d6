"""Each subject in the lab: its state, the programs that tell of it, its faults."""
