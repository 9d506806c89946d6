"""Maintenance in the lab: rotated certificates and keys, and replaced nodes."""
