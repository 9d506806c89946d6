"""RKE2 and systemd in the lab."""
