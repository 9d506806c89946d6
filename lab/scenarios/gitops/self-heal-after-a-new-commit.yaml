name: the root Application has a Deployment, a Service and a ConfigMap, and a commit since its last sync
phase: g
faults:
  - gitops-manages:
  - gitops-workload:
  - gitops-new-commit:
