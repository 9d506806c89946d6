"""The lab's Kubernetes API."""
