"""The lab's simulated components, each with its state, its programs and its faults."""
