# The workload of the lab with real pods: a web server on each worker, with a budget.
apiVersion: v1
kind: Namespace
metadata: {name: machines-lab}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: machines-lab}
spec:
  replicas: 3
  selector:
    matchLabels: {app: web}
  template:
    metadata:
      labels: {app: web}
    spec:
      terminationGracePeriodSeconds: 1
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: {app: web}
      containers:
        - name: web
          image: busybox:1.36
          command: [httpd, -f, -p, "8080", -h, /etc]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: web, namespace: machines-lab}
spec:
  minAvailable: 1
  selector:
    matchLabels: {app: web}
