name: a child is Degraded right after its sync, and Healthy at the second look
phase: g
expect: {G.6: PASS, G.9: UNKNOWN}
faults:
  - gitops-child-application:
  - limit: {name: argocd_sync, value: 60}
objects:
  - {kind: Application, namespace: argocd, name: web, merge: {status: {health: {status: Degraded}}}}
triggers:
  - when: ^GET .*/applications/web
    objects:
      - {kind: Application, namespace: argocd, name: web, merge: {status: {health: {status: Healthy}}}}
