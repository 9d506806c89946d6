"""One verified connection to the bastion, and the nodes' connections inside it."""
