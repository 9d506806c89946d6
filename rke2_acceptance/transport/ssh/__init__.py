"""One verified SSH connection to the bastion, and the node connections tunnelled in it."""
