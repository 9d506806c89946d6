name: another branch without self-heal, a sync that failed, a terminating namespace
phase: g
expect: {G.6: FAIL, G.7: FAIL, G.8: FAIL}
objects:
  - kind: Application
    namespace: argocd
    name: root
    merge:
      spec:
        source: {targetRevision: feature/try}
        syncPolicy: {automated: {selfHeal: false}}
      status: {operationState: {phase: Failed, message: one or more objects failed to apply}}
  - {kind: Namespace, name: platform, merge: {status: {phase: Terminating}}}
