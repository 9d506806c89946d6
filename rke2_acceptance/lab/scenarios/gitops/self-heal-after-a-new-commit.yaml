name: the root Application has a workload beside the drift check, and a commit since its last sync
phase: g
faults:
  - gitops-manages:
  - gitops-workload:
  - gitops-drift-check:
  - gitops-new-commit:
