# Workloads of RKE2's own charts, with their names and labels. Their pods only exist.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: rke2-coredns-rke2-coredns-autoscaler
  namespace: kube-system
spec:
  selector:
    matchLabels: {k8s-app: kube-dns-autoscaler}
  template:
    metadata:
      labels: {k8s-app: kube-dns-autoscaler}
    spec:
      priorityClassName: system-cluster-critical
      terminationGracePeriodSeconds: 1
      tolerations:
        - {key: node-role.kubernetes.io/control-plane, operator: Exists, effect: NoSchedule}
      containers:
        - name: autoscaler
          image: rancher/hardened-cluster-autoscaler
          resources:
            requests: {cpu: 25m, memory: 16Mi}
            limits: {cpu: 100m, memory: 64Mi}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: rke2-metrics-server
  namespace: kube-system
spec:
  selector:
    matchLabels: {app: rke2-metrics-server}
  template:
    metadata:
      labels: {app: rke2-metrics-server}
    spec:
      priorityClassName: system-cluster-critical
      terminationGracePeriodSeconds: 1
      tolerations:
        - {key: node-role.kubernetes.io/control-plane, operator: Exists, effect: NoSchedule}
      containers:
        - name: metrics-server
          image: rancher/hardened-k8s-metrics-server
          ports: [{name: https, containerPort: 10250, protocol: TCP}]
          resources:
            requests: {cpu: 100m, memory: 200Mi}
---
apiVersion: v1
kind: Service
metadata: {name: rke2-metrics-server, namespace: kube-system}
spec:
  selector: {app: rke2-metrics-server}
  ports: [{name: https, port: 443, targetPort: https}]
