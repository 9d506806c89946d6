"""What `watch` observes while someone else, or system-upgrade-controller, performs a roll."""
