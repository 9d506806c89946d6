"""The prerequisites of a restore (P1 to P3): quorum, a snapshot and an off-node copy."""
