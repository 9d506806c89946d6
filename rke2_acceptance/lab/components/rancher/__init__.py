"""A cluster that Rancher has provisioned or imported."""
