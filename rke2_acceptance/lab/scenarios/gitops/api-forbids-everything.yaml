name: the kubeconfig may not list pods, Secrets and Applications any more; one more document
phase: g
expect: {G.1: UNKNOWN, G.5: UNKNOWN, G.6: UNKNOWN, G.7: UNKNOWN, G.8: UNKNOWN, G.10: FAIL}
faults:
  - api-forbids: {request: /namespaces/argocd/pods}
  - api-forbids: {request: /namespaces/argocd/secrets}
  - api-forbids: {request: /applications/root}
  - api-forbids: {request: /namespaces/platform$}
  - gitops-manifest: longer
