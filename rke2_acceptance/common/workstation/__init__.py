"""The files on the workstation: the suite's own, and those that the operator names."""
