"""What health checks record in the log, and what later runs need to know of it."""
