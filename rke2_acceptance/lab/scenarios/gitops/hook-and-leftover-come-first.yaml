name: a full sync would run a hook and delete a ConfigMap that has left Git
phase: g
expect: {G.9: UNKNOWN}
faults:
  - gitops-drift-check:
objects:
  - {kind: ConfigMap, namespace: platform, name: before-sync, merge: {data: {step: "1"}}}
  - {kind: ConfigMap, namespace: platform, name: old-settings, merge: {data: {tier: old}}}
  - kind: Application
    namespace: argocd
    name: drift-check
    merge:
      status:
        resources:
          - {kind: ConfigMap, namespace: platform, name: before-sync, version: v1, hook: true, requiresPruning: true}
          - {kind: ConfigMap, namespace: platform, name: old-settings, version: v1, status: OutOfSync, requiresPruning: true}
          - {kind: ConfigMap, namespace: platform, name: drift-check, version: v1, status: Synced}
