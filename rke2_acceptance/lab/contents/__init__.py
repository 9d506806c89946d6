"""What runs in the simulated cluster: its Nodes, bundled charts and workloads."""
