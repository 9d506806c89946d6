"""Measures the availability of the API during a drill: samples, outages and a timeline."""
