name: the path does not exist; the Application is still Healthy (argo-cd#10330)
phase: g
expect: {G.6: FAIL}
objects:
  - kind: Application
    namespace: argocd
    name: root
    merge:
      status:
        sync: {status: Unknown}
        health: {status: Healthy}
        conditions:
          - {type: ComparisonError, message: 'Failed to load target state: kubernetes/platform: app path does not exist'}
