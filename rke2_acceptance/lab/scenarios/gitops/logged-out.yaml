name: the operator's session has expired, and the manifest cannot be read
phase: g
expect: {G.5: UNKNOWN, G.9: BLOCKED, G.10: UNKNOWN}
faults:
  - gitops-logged-out:
replies:
  - host: wetopi-ops01
    command: 'sha256sum .*install.yaml'
    stderr: |
      sha256sum: /home/ubuntu/wetopi-infrastructure/kubernetes/gitops/bootstrap/argocd-install-v3.4.8/install.yaml: Permission denied
    rc: 1
