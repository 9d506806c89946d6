name: Git manages a ConfigMap; it drifts and is healed, and the initial admin password is gone
phase: g
faults:
  - gitops-drift-check:
objects:
  - {kind: Secret, namespace: argocd, name: argocd-initial-admin-secret, delete: true}
