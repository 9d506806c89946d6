"""Reports and removes what dead runs left behind, before any gate runs."""
