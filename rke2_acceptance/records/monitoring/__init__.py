"""The result of a health run for other programs: JSON, Prometheus metrics and a webhook."""
