"""The embedded lab, which simulates a whole cluster in one process on loopback."""
