name: there is no root Application
phase: g
expect: {G.6: FAIL, G.7: FAIL}
objects:
  - {kind: Application, namespace: argocd, name: root, delete: true}
