name: the plain root Application's last sync is older than main, so the self-heal is a full sync
phase: g
faults:
  - gitops-manages:
  - gitops-new-commit:
