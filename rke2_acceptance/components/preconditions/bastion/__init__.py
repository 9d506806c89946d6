"""What is provisioned on the bastion before phase E."""
