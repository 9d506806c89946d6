"""Checks of what runs in the cluster: kube-system components, their controllers and DNS."""
