"""Queries of the Kubernetes objects that many checks need: nodes, pods and namespaces."""
