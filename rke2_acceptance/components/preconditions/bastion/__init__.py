"""Checks of what must be provisioned on the bastion before phase E."""
