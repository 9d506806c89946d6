name: the Application was created, and nobody has synced it
phase: g
expect: {G.6: FAIL, G.7: FAIL, G.8: FAIL}
objects:
  - kind: Application
    namespace: argocd
    name: root
    merge: {status: null}
  - {kind: Namespace, name: platform, delete: true}
