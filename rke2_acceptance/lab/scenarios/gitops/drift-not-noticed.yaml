name: a manual change is never detected as drift
phase: g
expect: {G.9: FAIL}
faults:
  - gitops-drift-check:
  - gitops-drift: ignored
