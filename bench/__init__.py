"""Benchmarks that compare this suite with testinfra's backends. `make bench` runs them."""
