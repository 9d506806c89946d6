"""Sends requests to hosts and to the Kubernetes API over one connection to the bastion."""
