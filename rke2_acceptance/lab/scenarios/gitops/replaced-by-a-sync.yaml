name: only the live Deployment has the annotation that makes a sync delete and create it
phase: g
expect: {G.9: UNKNOWN}
faults:
  - gitops-drift-check:
  - gitops-workload:
objects:
  - kind: Deployment
    namespace: platform
    name: web
    merge: {metadata: {annotations: {argocd.argoproj.io/sync-options: "Force=true,Replace=true"}}}
