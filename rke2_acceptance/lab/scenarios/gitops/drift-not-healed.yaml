name: drift is detected but not healed
phase: g
expect: {G.9: FAIL}
faults:
  - gitops-drift-check:
  - gitops-drift: not-healed
