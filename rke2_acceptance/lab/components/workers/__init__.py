"""Workers and their reboots in the lab."""
