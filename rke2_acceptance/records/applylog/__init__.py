"""The apply log: its records, their hash chain, and the anchors that protect the chain."""
