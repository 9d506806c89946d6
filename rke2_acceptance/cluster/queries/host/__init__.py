"""General-purpose queries of hosts: files, systemd units, clocks and Git checkouts."""
