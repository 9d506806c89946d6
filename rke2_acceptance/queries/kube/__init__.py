"""The objects of the Kubernetes API that every subject reads: nodes, pods, namespaces."""
