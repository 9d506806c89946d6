name: the Application stays Synced and Healthy because it is being deleted; its last sync was a dry run
phase: g
expect: {G.6: FAIL, G.7: FAIL}
objects:
  - kind: Application
    namespace: argocd
    name: root
    merge:
      metadata:
        deletionTimestamp: '2026-11-30T12:00:00Z'
        finalizers: [resources-finalizer.argocd.argoproj.io]
      status: {operationState: {operation: {sync: {dryRun: true}}}}
