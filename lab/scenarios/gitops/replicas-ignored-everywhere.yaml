name: argocd-cm ignores the replicas of Deployments, and one has been scaled up
phase: g
expect: {G.9: UNKNOWN}
faults:
  - gitops-manages:
  - gitops-workload:
objects:
  - {kind: Deployment, namespace: platform, name: web, merge: {spec: {replicas: 3}}}
  - kind: ConfigMap
    namespace: argocd
    name: argocd-cm
    merge:
      data:
        resource.customizations.ignoreDifferences.apps_Deployment: "jsonPointers: [/spec/replicas]"
