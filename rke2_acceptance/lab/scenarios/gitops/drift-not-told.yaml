name: drift is healed, but no Argo CD operation records it
phase: g
expect: {G.9: FAIL}
faults:
  - gitops-drift-check:
  - gitops-drift: not-told
