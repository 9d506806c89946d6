name: a sync that never finishes
phase: g
expect: {G.7: FAIL}
objects:
  - kind: Application
    namespace: argocd
    name: root
    merge: {status: {operationState: {phase: Running, finishedAt: null, message: waiting for completion of hook}}}
