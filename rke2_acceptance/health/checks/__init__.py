"""One module per component. `health/registry.py` lists the `check_…` functions by id."""
