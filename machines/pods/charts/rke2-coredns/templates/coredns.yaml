apiVersion: v1
kind: ServiceAccount
metadata: {name: coredns}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: rke2-coredns-rke2-coredns}
rules:
  - {apiGroups: [""], resources: [endpoints, services, pods, namespaces], verbs: [list, watch]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: rke2-coredns-rke2-coredns}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: rke2-coredns-rke2-coredns}
subjects:
  - {kind: ServiceAccount, name: coredns, namespace: kube-system}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: rke2-coredns-rke2-coredns}
data:
  # The lab has no upstream resolver to forward to.
  Corefile: |
    .:53 {
        errors
        ready
        kubernetes cluster.local in-addr.arpa ip6.arpa
    }
---
apiVersion: v1
kind: Service
metadata:
  name: rke2-coredns-rke2-coredns
  labels: {k8s-app: kube-dns, kubernetes.io/name: CoreDNS}
spec:
  clusterIP: {{ .Values.global.clusterDNS }}
  selector: {k8s-app: kube-dns}
  ports:
    - {name: udp-53, port: 53, protocol: UDP}
    - {name: tcp-53, port: 53, protocol: TCP}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: rke2-coredns-rke2-coredns
  labels: {k8s-app: kube-dns}
spec:
  replicas: {{ .Values.replicas | default 2 }}
  selector:
    matchLabels: {k8s-app: {{ .Values.selector | default "kube-dns" }}}
  template:
    metadata:
      labels: {k8s-app: {{ .Values.selector | default "kube-dns" }}}
    spec:
      serviceAccountName: coredns
      priorityClassName: system-cluster-critical
      terminationGracePeriodSeconds: 1
      tolerations:
        - {key: CriticalAddonsOnly, operator: Exists}
        - {key: node-role.kubernetes.io/control-plane, operator: Exists, effect: NoSchedule}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {k8s-app: kube-dns}
      containers:
        - name: coredns
          image: rancher/hardened-coredns:v1.13.1
          args: [-conf, /etc/coredns/Corefile]
          ports:
            - {name: udp-53, containerPort: 53, protocol: UDP}
            - {name: tcp-53, containerPort: 53, protocol: TCP}
            - {name: tcp-9153, containerPort: 9153, protocol: TCP}
          resources:
            requests: {cpu: 100m, memory: 128Mi}
            limits: {cpu: 100m, memory: 128Mi}
          readinessProbe:
            httpGet: {path: /ready, port: 8181}
            periodSeconds: 5
            timeoutSeconds: 5
          volumeMounts: [{name: config, mountPath: /etc/coredns}]
      volumes:
        - {name: config, configMap: {name: rke2-coredns-rke2-coredns}}
