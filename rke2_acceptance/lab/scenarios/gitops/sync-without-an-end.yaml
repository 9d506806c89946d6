name: the sync is Succeeded but has no timestamp
phase: g
expect: {G.7: FAIL}
objects:
  - kind: Application
    namespace: argocd
    name: root
    merge: {status: {operationState: {finishedAt: null}}}
