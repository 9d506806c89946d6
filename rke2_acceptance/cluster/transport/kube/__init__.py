"""Reaches the Kubernetes API through SSH channels of the bastion."""
