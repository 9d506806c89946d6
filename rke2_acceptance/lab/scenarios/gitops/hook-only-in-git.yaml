name: the newest commit adds a migration hook, which no status shows
phase: g
expect: {G.9: UNKNOWN}
faults:
  - gitops-drift-check:
  - gitops-hook:
