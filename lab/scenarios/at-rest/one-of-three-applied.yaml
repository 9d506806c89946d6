name: two control planes cannot report their encryption status, because RKE2 is not applied to them
phase: b
expect: {"0.8": UNKNOWN}
