"""One module per component. `../registry.py` lists the `check_…` functions by id."""
