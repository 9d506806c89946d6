name: Synced to an unknown commit, and a requested sync does not start
phase: g
expect: {G.6: UNKNOWN, G.7: FAIL}
objects:
  - kind: Application
    namespace: argocd
    name: root
    merge:
      operation: {initiatedBy: {username: admin}, sync: {revision: main}}
      status: {sync: {revision: null}}
