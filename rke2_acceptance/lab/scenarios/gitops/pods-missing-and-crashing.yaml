name: notifications-controller is missing, another crashes; client and manifest are not the pinned ones
phase: g
expect: {G.1: FAIL, G.2: FAIL, G.9: BLOCKED, G.10: FAIL}
faults:
  - pods-missing: {label: app.kubernetes.io/name=argocd-notifications-controller, namespace: argocd}
  - pods-crash-loop: {label: app.kubernetes.io/name=argocd-dex-server, namespace: argocd}
  - gitops-version: {client: v3.4.9}
  - gitops-manifest: changed
