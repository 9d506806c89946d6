name: the ConfigMap drift-check is immutable
phase: g
expect: {G.9: UNKNOWN}
faults:
  - gitops-drift-check:
objects:
  - {kind: ConfigMap, namespace: platform, name: drift-check, merge: {immutable: true}}
