"""Temporary Kubernetes objects for gates. They are labelled, logged and always removed."""
