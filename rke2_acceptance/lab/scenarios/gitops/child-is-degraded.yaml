name: the root Application is Synced and Healthy, but its only child is Degraded
phase: g
expect: {G.6: FAIL, G.9: BLOCKED}
faults:
  - gitops-child-application:
objects:
  - {kind: Application, namespace: argocd, name: web, merge: {status: {health: {status: Degraded}}}}
