name: Argo CD has not yet seen the commit that adds a Helm hook
phase: g
expect: {G.9: UNKNOWN}
faults:
  - gitops-drift-check:
  - gitops-hook: {kind: helm, polled: false}
