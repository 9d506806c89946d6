name: the first workload is a child Application, and a commit whose sync failed has been reverted
phase: g
faults:
  - gitops-child-application:
  - gitops-drift-check:
objects:
  - kind: Application
    namespace: argocd
    name: root
    merge:
      status:
        operationState:
          phase: Failed
          message: one or more objects failed to apply
          syncResult: {revision: 0badc0d}
