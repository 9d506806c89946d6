"""The kubelets: containers, their images, status and logs."""
