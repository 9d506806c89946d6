"""What is known of each part of a cluster: a file asks, reads and judges one thing."""
