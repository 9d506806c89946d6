name: Synced to another branch than its source names, and a sync of another repository
phase: g
expect: {G.6: FAIL, G.7: FAIL}
faults:
  - gitops-stalled:
objects:
  - kind: Application
    namespace: argocd
    name: root
    merge:
      status:
        sync:
          comparedTo:
            source: {repoURL: 'https://github.com/wetopi-platform/infrastructure.git', path: kubernetes/platform, targetRevision: feature/x}
        operationState: {syncResult: {source: {repoURL: 'https://github.com/elsewhere/infrastructure.git'}}}
