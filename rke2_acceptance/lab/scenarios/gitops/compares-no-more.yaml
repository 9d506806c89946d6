name: the controller hangs; the Application's status is stale
phase: g
expect: {G.6: UNKNOWN}
faults:
  - gitops-stalled:
objects:
  - kind: Application
    namespace: argocd
    name: root
    merge: {status: {reconciledAt: "2026-08-30T03:00:00Z"}}
