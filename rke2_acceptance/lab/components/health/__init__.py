"""The parts of the lab that only the health checks query."""
