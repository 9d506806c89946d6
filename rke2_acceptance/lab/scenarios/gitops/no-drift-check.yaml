name: a child Application manages only a ConfigMap, but that belongs to a workload
phase: g
expect: {G.9: UNKNOWN}
faults:
  - gitops-child-application:
