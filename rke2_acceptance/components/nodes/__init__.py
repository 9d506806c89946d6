"""RKE2 on its nodes: configuration, units, API, registration, readiness."""
