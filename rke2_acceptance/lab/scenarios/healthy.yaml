# The control group: every read-only gate of B and C, each at its own phase.
name: a healthy cluster, applied phase by phase
