"""What dead runs left behind: told, and removed, before the cluster is judged."""
