name: Argo CD's server does not run, nor is the manifest in the checkout
phase: g
expect: {G.1: FAIL, G.2: UNKNOWN, G.5: UNKNOWN, G.9: BLOCKED, G.10: FAIL}
faults:
  - pods-pending: {label: app.kubernetes.io/name=argocd-server, namespace: argocd}
  - gitops-manifest: absent
