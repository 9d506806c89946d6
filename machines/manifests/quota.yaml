# A Deployment that cannot create any pod, because the quota of its namespace allows none.
apiVersion: v1
kind: Namespace
metadata: {name: no-pods}
---
apiVersion: v1
kind: ResourceQuota
metadata: {name: no-pods, namespace: no-pods}
spec:
  hard: {pods: "0"}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: refused, namespace: no-pods}
spec:
  replicas: 3
  progressDeadlineSeconds: 5
  selector:
    matchLabels: {app: refused}
  template:
    metadata:
      labels: {app: refused}
    spec:
      containers:
        - {name: refused, image: "nginx:1.27"}
