"""Builds a `Cluster` from one SSH login to a server, without an inventory. It only reads."""
