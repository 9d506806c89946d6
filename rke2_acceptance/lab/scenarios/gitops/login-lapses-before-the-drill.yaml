name: the operator's session expires between G.5 and the drift drill
phase: g
expect: {G.9: UNKNOWN}
faults:
  - gitops-drift-check:
replies:
  - host: wetopi-ops01
    command: 'argocd app get drift-check --refresh'
    stderr: |
      {"level":"fatal","msg":"rpc error: code = Unauthenticated desc = invalid session: token has invalid claims: token is expired"}
    rc: 20
