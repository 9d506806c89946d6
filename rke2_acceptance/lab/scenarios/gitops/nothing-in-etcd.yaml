name: etcdctl finds nothing under the credential's key
phase: g
expect: {G.4: UNKNOWN}
faults:
  - at-rest: {form: empty, namespace: argocd, name: repo-infra-https}
