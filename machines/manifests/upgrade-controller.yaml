# The real system-upgrade-controller, which creates its own CRD. Its jobs use the same account.
apiVersion: v1
kind: Namespace
metadata: {name: system-upgrade}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: system-upgrade, namespace: system-upgrade}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: system-upgrade}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: cluster-admin}
subjects:
  - {kind: ServiceAccount, name: system-upgrade, namespace: system-upgrade}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: system-upgrade-controller, namespace: system-upgrade}
spec:
  strategy: {type: Recreate}
  selector:
    matchLabels: {upgrade.cattle.io/controller: system-upgrade-controller}
  template:
    metadata:
      labels: {upgrade.cattle.io/controller: system-upgrade-controller}
    spec:
      serviceAccountName: system-upgrade
      terminationGracePeriodSeconds: 1
      nodeSelector: {node-role.kubernetes.io/control-plane: "true"}
      tolerations:
        - {key: node-role.kubernetes.io/control-plane, operator: Exists}
      containers:
        - name: system-upgrade-controller
          image: rancher/system-upgrade-controller:v0.20.1
          env:
            - {name: SYSTEM_UPGRADE_CONTROLLER_NAME, value: system-upgrade-controller}
            - {name: SYSTEM_UPGRADE_CONTROLLER_NAMESPACE, value: system-upgrade}
            - name: SYSTEM_UPGRADE_CONTROLLER_NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
