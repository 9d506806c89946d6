name: the ConfigMap is in a later wave than a Deployment that is not ready
phase: g
expect: {G.9: UNKNOWN}
faults:
  - gitops-child-application:
objects:
  - kind: Application
    namespace: argocd
    name: web
    merge:
      status:
        health: {status: Progressing}
        resources:
          - {version: v1, kind: ConfigMap, namespace: platform, name: settings, status: Synced, syncWave: 1}
          - {group: apps, version: v1, kind: Deployment, namespace: platform, name: web, status: Synced}
