"""One module per subject. Each has `check_…` functions and a function `list_requests`."""
