"""One module per component. Each has `check_…` functions and `list_requests`."""
