name: the initial admin password is stored in etcd in plaintext
phase: g
expect: {G.4: FAIL}
faults:
  - at-rest: {form: plaintext, namespace: argocd, name: argocd-initial-admin-secret}
