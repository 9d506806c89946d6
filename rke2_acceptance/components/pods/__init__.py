"""What runs in the cluster: components of kube-system, their controllers, DNS."""
