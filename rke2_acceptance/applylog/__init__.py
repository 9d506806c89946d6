"""The dated apply log: its lines, their chain, and what anchors it."""
