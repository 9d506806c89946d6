"""Requests, results, findings and polling. No module in this package opens a connection."""
