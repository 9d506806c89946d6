"""Pods and their controllers in the lab."""
