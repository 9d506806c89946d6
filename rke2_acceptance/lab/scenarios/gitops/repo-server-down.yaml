name: argocd-repo-server does not run, although the token is valid
phase: g
expect: {G.1: FAIL, G.5: FAIL, G.9: BLOCKED}
faults:
  - pods-pending: {label: app.kubernetes.io/name=argocd-repo-server, namespace: argocd}
