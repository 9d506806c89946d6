"""What comes before a restore (P1 to P3): quorum, the snapshot, its copy."""
