name: Git has a new commit, so the self-heal is a full sync
phase: g
faults:
  - gitops-manages:
  - gitops-new-commit:
