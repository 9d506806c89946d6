"""The Kubernetes API through the bastion's channels."""
