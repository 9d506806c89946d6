"""Carries questions to hosts and to the API, over one bastion connection."""
