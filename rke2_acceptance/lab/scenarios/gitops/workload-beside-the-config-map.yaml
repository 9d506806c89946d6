name: the Application of drift-check also has a Deployment, which is Synced although it was scaled up
phase: g
expect: {G.9: UNKNOWN}
faults:
  - gitops-drift-check:
  - gitops-workload:
objects:
  - {kind: Deployment, namespace: platform, name: web, merge: {spec: {replicas: 3}}}
