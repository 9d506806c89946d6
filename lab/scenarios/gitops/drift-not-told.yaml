name: drift is healed, but no Argo CD operation records it
phase: g
expect: {G.9: FAIL}
faults:
  - gitops-manages:
  - gitops-drift: not-told
