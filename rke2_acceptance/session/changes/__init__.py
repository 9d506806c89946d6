"""The services that a run provides to gates that change the cluster."""
