# A tenant's etcd on a server, whose pod, container and process are named like the control plane's.
apiVersion: v1
kind: Pod
metadata:
  name: etcd-rke-cp03
  namespace: machines-lab
  labels: {component: etcd, tier: control-plane}
spec:
  nodeName: rke-cp03
  tolerations:
    - operator: Exists
  containers:
    - name: etcd
      image: rancher/hardened-etcd:v3.6.14-k3s1-build20260723
      command: [etcd, --data-dir=/tmp/etcd]
---
# The hash of another password than the agent's, as if the agent had been rebuilt since.
apiVersion: v1
kind: Secret
metadata: {name: rke-platform01.node-password.rke2, namespace: kube-system}
stringData:
  hash: $$1:00:1:8:1:AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA
---
apiVersion: v1
kind: Service
metadata: {name: secret-policy, namespace: machines-lab}
spec:
  ports:
    - {port: 443}
---
# Like Rancher's, this webhook fails closed when a Secret is deleted. It has no endpoints.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: secret-policy}
webhooks:
  - name: secret-policy.example.com
    admissionReviewVersions: [v1]
    sideEffects: None
    failurePolicy: Fail
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: kube-system}
    clientConfig:
      service: {name: secret-policy, namespace: machines-lab}
    rules:
      - {apiGroups: [""], apiVersions: [v1], operations: [DELETE], resources: [secrets]}
